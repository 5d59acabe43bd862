//! Lists of an enum's variants that the compiler keeps complete.

/// An array with one value of each variant. It does not compile when a variant is missing.
macro_rules! each_variant {
    ($name:ident: $($variant:ident $({ $($fields:tt)* })? $(( $($values:tt)* ))?,)*) => {{
        const _: fn(&$name) = |value| match value {
            $($name::$variant { .. })|* => {}
        };
        [$($name::$variant $({ $($fields)* })? $(( $($values)* ))?,)*]
    }};
}

pub(crate) use each_variant;
