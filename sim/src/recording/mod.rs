//! Replays the flight recording of a real server.
