//! Split-brain strategies on real servers.
