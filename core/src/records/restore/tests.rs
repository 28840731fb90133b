//! Backups made by hand, and the sites that they become.
