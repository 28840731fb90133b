//! What a flight recording may contain of a value. [`crate::recording`] applies it.

/// What may be recorded of a JSON value, or of each element of an array.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Shape {
    /// A field that is not recorded, not even its name. The state machine must not decide from it.
    Omitted,
    /// A number, a boolean or a text that can never hold a secret or users' data.
    Plain,
    /// A text that is replaced.
    Text,
    /// The same, except for the tag of a [`HostFault`](crate::records::host_fault::HostFault).
    Fault,
    /// A digest of users' data. Short data could be guessed from it, so it is hashed with a secret.
    Digest,
    /// The settings of a context, as JSON text.
    Settings,
    /// An object: its plain fields, and those of other shapes. A variant without fields counts as a
    /// plain field.
    Object(&'static [&'static str], &'static [(&'static str, Self)]),
    /// An object whose names are plain, and whose values all have this shape.
    Map(&'static Self),
    /// A field that only informs people. It is no part of a decision's digest, so the recordings of
    /// releases without it still replay.
    Note(&'static Self),
}

impl Shape {
    /// The shape of a field of this object. A field that it does not name is omitted.
    pub(crate) fn of_field(self, name: &str) -> Self {
        let Self::Object(plain, others) = self else {
            return Self::Omitted;
        };
        if plain.contains(&name) {
            return Self::Plain;
        }
        let other = others.iter().find(|(other, _)| *other == name);
        other.map_or(Self::Omitted, |(_, shape)| *shape)
    }
}
