//! Checks memoized comparison results against their definition: the largest set of pairs in which each pair is
//! compatible if the others are.

use rand::{RngCore, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;

const COUNT: usize = 8;

/// A definition. The numbers are those of other definitions.
#[derive(Clone, Copy, Debug)]
enum TestDefinition {
    MaxLength(usize),
    Object(usize, usize),
    AnyOf(usize, usize),
}

fn random(rng: &mut ChaCha8Rng) -> TestDefinition {
    let mut below = |end: usize| rng.next_u32() as usize % end;
    match (below(6), below(COUNT)) {
        (0, length) => TestDefinition::MaxLength(length),
        (1 | 2, a) => TestDefinition::AnyOf(a, (a + 1 + below(COUNT - 1)) % COUNT),
        (_, a) => TestDefinition::Object(a, below(COUNT)),
    }
}

fn written(definitions: &[TestDefinition; COUNT]) -> JsonSchema {
    let to = |number| format!("{{'$ref':'#/list/{number}'}}");
    let texts = definitions.map(|definition| match definition {
        TestDefinition::MaxLength(length) => format!("{{'maxLength':{length}}}"),
        TestDefinition::Object(a, b) => format!("{{'properties':{{'a':{},'b':{}}}}}", to(a), to(b)),
        TestDefinition::AnyOf(a, b) => format!("{{'anyOf':[{},{}]}}", to(a), to(b)),
    });
    schema(&format!("{{'$ref':'#/list/0','list':[{}]}}", texts.join(",")))
}

fn first_fits(old: &[TestDefinition; COUNT], new: &[TestDefinition; COUNT]) -> bool {
    use TestDefinition::{AnyOf, MaxLength, Object};
    let mut fits = [[true; COUNT]; COUNT];
    loop {
        let next = std::array::from_fn(|writer| {
            std::array::from_fn(|reader| match (old[writer], new[reader]) {
                (MaxLength(old), MaxLength(new)) => old <= new,
                (Object(a, b), Object(c, d)) => fits[a][c] && fits[b][d],
                (AnyOf(a, b), AnyOf(c, d)) => (fits[a][c] && fits[b][d]) || (fits[a][d] && fits[b][c]),
                (_, AnyOf(c, d)) => fits[writer][c] || fits[writer][d],
                _ => false,
            })
        });
        if std::mem::replace(&mut fits, next) == next {
            return fits[0][0];
        }
    }
}

#[test]
fn verdicts_do_not_depend_on_what_was_assumed() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut fitting = 0;
    for _ in 0..3000 {
        let old = std::array::from_fn(|_| random(&mut rng));
        let new = old.map(|definition| if rng.next_u32().is_multiple_of(4) { random(&mut rng) } else { definition });
        let expected = first_fits(&old, &new);
        assert_eq!(changes(&written(&old), &written(&new)).is_empty(), expected, "{old:?} → {new:?}");
        fitting += usize::from(expected);
    }
    assert!((500..2500).contains(&fitting), "{fitting}");
}
