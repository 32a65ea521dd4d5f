//! Declares a struct of counters together with their metrics.

/// Declares a struct of counters, and its method `measure`, which adds them to an
/// [`Exposition`](crate::metrics::Exposition).
///
/// A field with `=> "name"` is a `u64` that is exported under this name. The first sentence of its
/// documentation is the help text. Other fields are not exported.
#[macro_export]
macro_rules! counters {
    (
        $(#[doc = $about:literal])*
        pub struct $name:ident {
            $($(#[doc = $doc:literal])* pub $field:ident: $type:ty $(=> $metric:literal)?,)*
        }
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct $name {
            $($(#[doc = $doc])* pub $field: $type,)*
        }

        impl $name {
            /// Adds the counters that have a metric.
            pub fn measure(&self, out: &mut $crate::metrics::Exposition) {
                $(
                    #[allow(unused_variables, reason = "a field may have no metric")]
                    let help = $crate::metrics::first_sentence(concat!($($doc),*));
                    $(out.count($metric, help, self.$field);)?
                )*
            }
        }
    };
}

/// Returns the first sentence of a doc comment, without its full stop.
#[must_use]
pub fn first_sentence(doc: &str) -> &str {
    let sentence = doc.split_once(". ").map_or(doc, |(first, _)| first);
    sentence.trim().trim_end_matches('.')
}

#[cfg(test)]
mod tests {
    use crate::metrics::Exposition;

    #[test]
    #[allow(unreachable_pub, reason = "the macro declares public items")]
    fn the_first_sentence_of_a_counter_is_its_help_text() {
        counters! {
            pub struct Totals {
                /// Rows written to
                /// data.redb. This sentence is for programmers.
                pub rows: u64 => "grapevine_rows",
                /// This one has no metric.
                pub other: u64,
            }
        }
        let mut out = Exposition::default();
        Totals { rows: 3, other: 4 }.measure(&mut out);
        let text = out.text().expect("writing to a string cannot fail");
        assert_eq!(text.lines().count(), 3, "{text}");
        assert!(text.contains(" Rows written to data.redb.\n"), "{text}");
        assert!(text.contains("grapevine_rows_total 3"), "{text}");
    }
}
