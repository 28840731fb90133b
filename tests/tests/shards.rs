//! Simulation in other people's CI.
