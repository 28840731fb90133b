//! The embedded store as a whole: real `doyen store` processes, killed, stopped and starved.

mod conform;
mod faults;
mod lifecycle;
mod support;
