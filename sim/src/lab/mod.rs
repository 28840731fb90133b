//! Measures of availability, and experiments that compare them.
