//! Enums whose values have Kafka's numbers and names, which the protocol and the metadata log use.

macro_rules! numbered {
    ($(#[$doc:meta])* $name:ident {
        $($(#[$variant_doc:meta])* $variant:ident = $number:literal $text:literal,)*
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $name {
            $($(#[$variant_doc])* $variant = $number,)*
        }

        impl $name {
            pub const ALL: &[$name] = &[$($name::$variant,)*];

            /// The value with Kafka's number.
            pub fn from_number(number: u8) -> Option<$name> {
                match number {
                    $($number => Some($name::$variant),)*
                    _ => None,
                }
            }

            /// Kafka's number.
            pub const fn number(self) -> u8 {
                self as u8
            }

            /// The name in commands and messages.
            pub const fn name(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)*
                }
            }

            /// The value with this name, in any case, with hyphens or underscores or neither.
            pub fn from_name(name: &str) -> Option<$name> {
                let plain = |text: &str| -> String {
                    let letters = text.chars().filter(|letter| !matches!(letter, '-' | '_'));
                    letters.flat_map(char::to_lowercase).collect()
                };
                let wanted = plain(name);
                $name::ALL.iter().copied().find(|it| plain(it.name()) == wanted)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

pub(crate) use numbered;
