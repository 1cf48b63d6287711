//! Why one schema cannot read the records of another.

use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// The field, as a path.
    pub field: String,
    pub reason: String,
    /// What would help.
    pub help: String,
}

impl Incompatibility {
    pub(crate) fn new(field: &str, reason: String, help: &str) -> Incompatibility {
        Incompatibility {
            field: field.to_owned(),
            reason,
            help: help.to_owned(),
        }
    }

    pub(crate) fn too_complex(field: &str) -> Incompatibility {
        let reason = "the schemas are too deeply nested or too large to be compared".to_owned();
        Incompatibility::new(field, reason, "split them, or set the level NONE")
    }
}

impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; {}", self.field, self.reason, self.help)
    }
}

/// What messages call the two schemas, such as "the new schema" and "version 3".
#[derive(Debug, Clone, Copy)]
pub struct Sides<'a> {
    pub reader: &'a str,
    pub writer: &'a str,
}
