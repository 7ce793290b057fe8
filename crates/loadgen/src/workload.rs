//! Generates operations (type and key) and encodes them for the wire.

use rand::distr::{Distribution, Uniform};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rand_distr::Zipf;

use crate::config::{Config, KEY_PREFIX, KeyDistribution, Protocol};

/// Minimum size of the pool of random letters. Each value is a slice of the pool at a random offset.
const VALUE_POOL_BYTES_MIN: usize = 64 << 10;

/// The type of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpKind {
    Read,
    Write,
}

/// One operation, not yet sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Op {
    pub kind: OpKind,
    /// The key's number, less than the key count.
    pub key: u64,
}

enum KeySampler {
    Uniform(Uniform<u64>),
    Zipf(Zipf<f64>),
    Sequential { next: u64 },
}

/// The precomputed protocol bytes that surround keys and values.
struct CommandTemplate {
    read_head: Vec<u8>,
    read_tail: Vec<u8>,
    write_head: Vec<u8>,
    value_head: Vec<u8>,
    write_tail: Vec<u8>,
}

impl CommandTemplate {
    fn new(config: &Config) -> Self {
        let (key_size, value_size) = (config.key_size, config.value_size);
        let [read_head, read_tail, write_head, value_head, write_tail] = match config.protocol {
            Protocol::Redis => {
                let (arguments, write_tail) = match config.expire_s.map(|expire_s| expire_s.to_string()) {
                    None => (3, "\r\n".to_owned()),
                    Some(text) => (5, format!("\r\n$2\r\nEX\r\n${}\r\n{text}\r\n", text.len())),
                };
                [
                    format!("*2\r\n$3\r\nGET\r\n${key_size}\r\n"),
                    "\r\n".to_owned(),
                    format!("*{arguments}\r\n$3\r\nSET\r\n${key_size}\r\n"),
                    format!("\r\n${value_size}\r\n"),
                    write_tail,
                ]
            }
            Protocol::Memcached => {
                let expire_s = config.expire_s.unwrap_or(0);
                let value_head = format!(" 0 {expire_s} {value_size}\r\n");
                ["get ".to_owned(), "\r\n".to_owned(), "set ".to_owned(), value_head, "\r\n".to_owned()]
            }
            Protocol::MemcachedMeta => {
                let expiry = config.expire_s.map(|expire_s| format!(" T{expire_s}")).unwrap_or_default();
                let value_head = format!(" {value_size}{expiry}\r\n");
                ["mg ".to_owned(), " v\r\n".to_owned(), "ms ".to_owned(), value_head, "\r\n".to_owned()]
            }
        }
        .map(String::into_bytes);
        Self { read_head, read_tail, write_head, value_head, write_tail }
    }
}

/// Generates and encodes operations. The same configuration and seed produce the same operations.
pub(crate) struct Workload {
    rng: SmallRng,
    key_sampler: KeySampler,
    key_count: u64,
    key: Vec<u8>,
    reads: u32,
    writes: u32,
    template: CommandTemplate,
    value_pool: Vec<u8>,
    value_size: usize,
}

impl Workload {
    /// Creates a workload. `config` must already be validated.
    pub(crate) fn new(config: &Config) -> Self {
        let mut rng = SmallRng::seed_from_u64(config.seed);
        let letters = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
        let value_pool = (0..VALUE_POOL_BYTES_MIN + config.value_size)
            .map(|_| letters[rng.random_range(0..letters.len())])
            .collect();
        let mut key = vec![b'0'; config.key_size];
        key[..KEY_PREFIX.len()].copy_from_slice(KEY_PREFIX);
        Self {
            rng,
            key_sampler: KeySampler::new(config),
            key_count: config.key_count,
            key,
            reads: config.reads,
            writes: config.writes,
            template: CommandTemplate::new(config),
            value_pool,
            value_size: config.value_size,
        }
    }

    /// Generates the next operation.
    pub(crate) fn next_op(&mut self) -> Op {
        let kind = if self.writes == 0 {
            OpKind::Read
        } else if self.reads == 0 {
            OpKind::Write
        } else if self.rng.random_range(0..self.reads + self.writes) < self.reads {
            OpKind::Read
        } else {
            OpKind::Write
        };
        let key = match &mut self.key_sampler {
            KeySampler::Uniform(uniform) => uniform.sample(&mut self.rng),
            // The sample is an integer from 1 to the key count.
            KeySampler::Zipf(zipf) => (zipf.sample(&mut self.rng) as u64).clamp(1, self.key_count) - 1,
            KeySampler::Sequential { next } => {
                let key = *next;
                *next = (key + 1) % self.key_count;
                key
            }
        };
        Op { kind, key }
    }

    /// Formats a key: the prefix, then the decimal number, zero-padded to the key size.
    pub(crate) fn key(&mut self, number: u64) -> &[u8] {
        let mut text = itoa::Buffer::new();
        let digits = text.format(number).as_bytes();
        let digits_start = self.key.len() - digits.len();
        self.key[KEY_PREFIX.len()..digits_start].fill(b'0');
        self.key[digits_start..].copy_from_slice(digits);
        &self.key
    }

    /// Appends the operation's command to `out`.
    pub(crate) fn encode(&mut self, op: Op, out: &mut Vec<u8>) {
        self.key(op.key);
        match op.kind {
            OpKind::Read => {
                out.extend_from_slice(&self.template.read_head);
                out.extend_from_slice(&self.key);
                out.extend_from_slice(&self.template.read_tail);
            }
            OpKind::Write => {
                let offset = self.rng.random_range(0..VALUE_POOL_BYTES_MIN);
                out.extend_from_slice(&self.template.write_head);
                out.extend_from_slice(&self.key);
                out.extend_from_slice(&self.template.value_head);
                out.extend_from_slice(&self.value_pool[offset..offset + self.value_size]);
                out.extend_from_slice(&self.template.write_tail);
            }
        }
    }
}

impl KeySampler {
    fn new(config: &Config) -> Self {
        let uniform =
            || Uniform::new(0, config.key_count).expect("the key count was checked to be at least 1");
        match config.key_distribution {
            KeyDistribution::Uniform => Self::Uniform(uniform()),
            KeyDistribution::Zipf { exponent } => match Zipf::new(config.key_count as f64, exponent) {
                Ok(zipf) => Self::Zipf(zipf),
                // Unreachable with a validated configuration. Fall back to uniform keys instead of panicking.
                Err(_) => Self::Uniform(uniform()),
            },
            KeyDistribution::Sequential => Self::Sequential { next: 0 },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        Config { key_count: 1_000, ..Config::new("localhost", 1) }
    }

    #[test]
    fn keys_match_the_redis_benchmark_format() {
        let mut workload = Workload::new(&config());
        assert_eq!(workload.key(12), b"key:000000000012");
        assert_eq!(workload.key(999), b"key:000000000999");
        assert_eq!(workload.key(0), b"key:000000000000");
    }

    #[test]
    fn write_with_expiry_is_encoded_as_one_set_command() {
        let mut workload = Workload::new(&Config { value_size: 8, expire_s: Some(3600), ..config() });
        let mut out = Vec::new();
        workload.encode(Op { kind: OpKind::Write, key: 7 }, &mut out);
        let text = String::from_utf8(out).unwrap();
        let fields: Vec<&str> = text.split("\r\n").collect();
        assert_eq!(fields[..5], ["*5", "$3", "SET", "$16", "key:000000000007"]);
        assert_eq!((fields[5], fields[6].len()), ("$8", 8));
        assert_eq!(fields[7..], ["$2", "EX", "$4", "3600", ""]);
    }

    #[test]
    fn memcached_protocols_encode_the_same_operations() {
        let written = |protocol, expire_s, kind| {
            let config = Config { value_size: 2, protocol, expire_s, ..config() };
            let mut out = Vec::new();
            Workload::new(&config).encode(Op { kind, key: 7 }, &mut out);
            String::from_utf8(out).unwrap()
        };
        let (text, meta) = (Protocol::Memcached, Protocol::MemcachedMeta);
        assert_eq!(written(text, None, OpKind::Read), "get key:000000000007\r\n");
        assert_eq!(written(meta, None, OpKind::Read), "mg key:000000000007 v\r\n");
        for (protocol, expire_s, head) in [
            (text, None, "set key:000000000007 0 0 2\r\n"),
            (text, Some(60), "set key:000000000007 0 60 2\r\n"),
            (meta, None, "ms key:000000000007 2\r\n"),
            (meta, Some(60), "ms key:000000000007 2 T60\r\n"),
        ] {
            let command = written(protocol, expire_s, OpKind::Write);
            assert!(command.starts_with(head) && command.ends_with("\r\n"), "{command:?}");
            assert_eq!(command.len(), head.len() + 4);
        }
    }

    #[test]
    fn reads_and_writes_follow_the_configured_ratio() {
        let mut workload = Workload::new(&config());
        let writes = (0..11_000).filter(|_| workload.next_op().kind == OpKind::Write).count();
        assert!((800..1_200).contains(&writes), "{writes} writes of 11000, about 1000 expected");
    }

    #[test]
    fn the_same_seed_gives_the_same_operations() {
        let ops = |seed| {
            let mut workload = Workload::new(&Config { seed, ..config() });
            (0..100).map(|_| workload.next_op().key).collect::<Vec<_>>()
        };
        assert_eq!(ops(5), ops(5));
        assert_ne!(ops(5), ops(6));
    }

    #[test]
    fn zipf_prefers_low_keys_and_stays_in_range() {
        let mut workload =
            Workload::new(&Config { key_distribution: KeyDistribution::Zipf { exponent: 0.99 }, ..config() });
        let keys: Vec<u64> = (0..10_000).map(|_| workload.next_op().key).collect();
        assert!(keys.iter().all(|&key| key < 1_000));
        let first = keys.iter().filter(|&&key| key == 0).count();
        assert!(
            first > 800,
            "the first of 1000 keys should get about an eighth of the samples, but got {first} of 10000"
        );
    }

    #[test]
    fn sequential_keys_visit_every_key_before_repeating() {
        let mut workload = Workload::new(&Config {
            key_count: 3,
            key_distribution: KeyDistribution::Sequential,
            ..config()
        });
        let keys: Vec<u64> = (0..5).map(|_| workload.next_op().key).collect();
        assert_eq!(keys, [0, 1, 2, 0, 1]);
    }
}
