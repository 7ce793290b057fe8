//! The loop that all instruction sets share.

/// Builds the `Kernels` for one element type and instruction set.
///
/// `$load` reads exactly `$bytes` bytes at the pointer `$at`, which may be unaligned, and widens them to a
/// register. The module `$lanes` has that register's operations: `zero`, `add`, `sub`, `mul_add` and `total`.
macro_rules! simd_kernels {
    ($features:literal, $element_type:ident, $lanes:ident, $bytes:literal, |$at:ident| $load:expr) => {{
        #[target_feature(enable = $features)]
        fn sum<const IS_L2: bool>(a: &[u8], b: &[u8]) -> f64 {
            let step = |sum, a: &[u8; $bytes], b: &[u8; $bytes]| {
                let load = |block: &[u8; $bytes]| {
                    let $at = block.as_ptr();
                    // SAFETY: the expression is an unaligned load of as many bytes as `block` has.
                    unsafe { $load }
                };
                let (x, y) = (load(a), load(b));
                if IS_L2 {
                    let difference = $lanes::sub(x, y);
                    $lanes::mul_add(difference, difference, sum)
                } else {
                    $lanes::mul_add(x, y, sum)
                }
            };
            let ((a_blocks, a_tail), (b_blocks, b_tail)) = (a.as_chunks::<$bytes>(), b.as_chunks::<$bytes>());
            let ((a_groups, a_rest), (b_groups, b_rest)) =
                (a_blocks.as_chunks::<4>(), b_blocks.as_chunks::<4>());
            // Four independent sums hide the latency of the additions.
            let mut sums = [$lanes::zero(); 4];
            for (a, b) in a_groups.iter().zip(b_groups) {
                for index in 0..4 {
                    sums[index] = step(sums[index], &a[index], &b[index]);
                }
            }
            for (a, b) in a_rest.iter().zip(b_rest) {
                sums[0] = step(sums[0], a, b);
            }
            let total =
                $lanes::total($lanes::add($lanes::add(sums[0], sums[1]), $lanes::add(sums[2], sums[3])));
            let tail = if IS_L2 {
                super::scalar::squared_l2(ElementType::$element_type, a_tail, b_tail)
            } else {
                super::scalar::dot(ElementType::$element_type, a_tail, b_tail)
            };
            f64::from(total) + tail
        }
        Kernels { dot: sum::<false>, squared_l2: sum::<true> }
    }};
}

pub(super) use simd_kernels;

// The integer kernels sum in an `i32`.
const _: () = assert!(crate::DIMENSIONS_MAX * 255 * 255 <= i32::MAX as usize);
