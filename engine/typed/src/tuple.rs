//! Tuples and options of keys.

use crate::bounds::KeyPrefix;
use crate::key::{AsKey, Key, Malformed, Place, len_of_all, take};

impl AsKey<Self> for () {
    fn write(&self, _: &mut Vec<u8>, _: Place) {}
}

impl Key for () {
    const LEN: Option<usize> = Some(0);

    fn type_name() -> String {
        "()".to_owned()
    }

    fn read(_: &mut &[u8], _: Place) -> Result<Self, Malformed> {
        Ok(())
    }
}

macro_rules! tuple {
    ($($part:ident $from:ident $at:tt),* ; $last:ident $last_from:ident $last_at:tt) => {
        impl<$($part, $from: AsKey<$part>,)* $last, $last_from: AsKey<$last>>
            AsKey<($($part,)* $last,)> for ($($from,)* $last_from,)
        {
            #[inline]
            fn write(&self, out: &mut Vec<u8>, place: Place) {
                $(self.$at.write(out, Place::Inner);)*
                self.$last_at.write(out, place);
            }
        }

        impl<$($part: Key,)* $last: Key> Key for ($($part,)* $last,) {
            const LEN: Option<usize> = len_of_all(&[$($part::LEN,)* $last::LEN]);

            fn type_name() -> String {
                let parts = [$($part::type_name(),)* $last::type_name()];
                match parts.as_slice() {
                    [only] => format!("({only},)"),
                    parts => format!("({})", parts.join(", ")),
                }
            }

            #[inline]
            fn read(bytes: &mut &[u8], place: Place) -> Result<Self, Malformed> {
                Ok(($($part::read(bytes, Place::Inner)?,)* $last::read(bytes, place)?,))
            }
        }
    };
}

tuple!(; A P 0);
tuple!(A P 0; B Q 1);
tuple!(A P 0, B Q 1; C R 2);
tuple!(A P 0, B Q 1, C R 2; D S 3);
tuple!(A P 0, B Q 1, C R 2, D S 3; E T 4);
tuple!(A P 0, B Q 1, C R 2, D S 3, E T 4; F U 5);

macro_rules! prefix {
    ($($part:ident $from:ident $at:tt),* ; $($rest:ident),*) => {
        impl<$($part, $from: AsKey<$part>,)* $($rest),*>
            KeyPrefix<($($part,)* $($rest,)*)> for ($($from,)*)
        {
            fn write_prefix(&self, out: &mut Vec<u8>) {
                $(self.$at.write(out, Place::Inner);)*
            }
        }
    };
}

prefix!(A P 0; B);
prefix!(A P 0; B, C);
prefix!(A P 0; B, C, D);
prefix!(A P 0, B Q 1; C);
prefix!(A P 0, B Q 1; C, D);
prefix!(A P 0, B Q 1, C R 2; D);
prefix!(A P 0; B, C, D, E);
prefix!(A P 0, B Q 1; C, D, E);
prefix!(A P 0, B Q 1, C R 2; D, E);
prefix!(A P 0, B Q 1, C R 2, D S 3; E);
prefix!(A P 0; B, C, D, E, F);
prefix!(A P 0, B Q 1; C, D, E, F);
prefix!(A P 0, B Q 1, C R 2; D, E, F);
prefix!(A P 0, B Q 1, C R 2, D S 3; E, F);
prefix!(A P 0, B Q 1, C R 2, D S 3, E T 4; F);

impl<K, Q: AsKey<K>> AsKey<Option<K>> for Option<Q> {
    fn write(&self, out: &mut Vec<u8>, place: Place) {
        out.push(u8::from(self.is_some()));
        if let Some(value) = self {
            value.write(out, place);
        }
    }
}

impl<K: Key> Key for Option<K> {
    fn type_name() -> String {
        format!("Option<{}>", K::type_name())
    }

    fn read(bytes: &mut &[u8], place: Place) -> Result<Self, Malformed> {
        match take(bytes, Self::type_name)? {
            [0] => Ok(None),
            [1] => K::read(bytes, place).map(Some),
            [other] => Err(Malformed::new(Self::type_name(), format!("a byte {other:#04x}"))),
        }
    }
}
