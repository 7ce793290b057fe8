//! The commands with which the conformance tests use each extension type.

use pycluster_store::collections::extension::ExtensionType;

use super::{CommandArgs, Sample, args};

/// Returns the sample of a type. Every type must have one.
pub(super) fn sample_of(value_type: &ExtensionType) -> &'static Sample {
    match value_type.name {
        "ReJSON-RL" => &JSON,
        "MBbloom--" => &BLOOM,
        "MBbloomCF" => &CUCKOO,
        "CMSk-TYPE" => &COUNT_MIN,
        "TopK-TYPE" => &TOP_K,
        "TDIS-TYPE" => &T_DIGEST,
        "vectorset" => &VECTOR_SET,
        "example-1" => &EXAMPLE,
        name => panic!("the type {name} has no sample"),
    }
}

const BLOOM: Sample = Sample {
    create: |key, bytes| {
        let items: Vec<String> = (0..20).map(|index| format!("item:{index}")).collect();
        vec![args(&format!("BF.INSERT {key} CAPACITY {bytes} ITEMS {}", items.join(" ")))]
    },
    modify: |key, round| args(&format!("BF.ADD {key} round:{round}")),
    read: |key| args(&format!("BF.MEXISTS {key} item:0 item:19 round:0 round:1")),
};

const CUCKOO: Sample = Sample {
    create: |key, bytes| {
        let items: Vec<String> = (0..20).map(|index| format!("item:{index}")).collect();
        vec![args(&format!("CF.INSERT {key} CAPACITY {bytes} ITEMS {}", items.join(" ")))]
    },
    modify: |key, round| args(&format!("CF.ADD {key} round:{round}")),
    read: |key| args(&format!("CF.MEXISTS {key} item:0 item:19 round:0 round:1")),
};

const COUNT_MIN: Sample = Sample {
    create: |key, bytes| {
        in_transaction([
            format!("CMS.INITBYDIM {key} {} 2", bytes.div_ceil(8)),
            format!("CMS.INCRBY {key} a 1 b 20 c 300"),
        ])
    },
    modify: |key, round| args(&format!("CMS.INCRBY {key} {round} 1")),
    read: |key| args(&format!("CMS.QUERY {key} a b c 0")),
};

const TOP_K: Sample = Sample {
    create: |key, bytes| {
        // The large value needs several steps for each of its buckets, records and items.
        let k = 2 + bytes / 128;
        let items: String = (0..k).map(|index| format!(" item:{index} {}", 1 + index % 9)).collect();
        in_transaction([
            format!("TOPK.RESERVE {key} {k} {} 2 0.9", bytes.div_ceil(22)),
            format!("TOPK.INCRBY {key}{items}"),
        ])
    },
    modify: |key, round| args(&format!("TOPK.INCRBY {key} {round} 7")),
    read: |key| args(&format!("TOPK.LIST {key} WITHCOUNT")),
};

const T_DIGEST: Sample = Sample {
    create: |key, bytes| {
        // The values fill the capacity to within a few centroids, so later writes compress the digest.
        let count = bytes.div_ceil(16);
        let values: String = (0..count).map(|value| format!(" {value}")).collect();
        in_transaction([
            format!("TDIGEST.CREATE {key} COMPRESSION {}", count / 6),
            format!("TDIGEST.ADD {key}{values}"),
        ])
    },
    modify: |key, round| args(&format!("TDIGEST.ADD {key} {round}.5")),
    read: |key| args(&format!("TDIGEST.QUANTILE {key} 0 0.01 0.5 1")),
};

const JSON: Sample = Sample {
    create: |key, bytes| {
        let item = format!(r#"{{"id":1.5,"text":"{}"}}"#, "x".repeat(bytes.min(2_000) / 2));
        let items = vec![item.as_str(); bytes.div_ceil(item.len())].join(",");
        vec![args(&format!(r#"JSON.SET {key} $ {{"log":[],"items":[{items}]}}"#))]
    },
    modify: |key, round| args(&format!("JSON.ARRAPPEND {key} $.log {round}")),
    read: |key| args(&format!("JSON.GET {key}")),
};

const VECTOR_SET: Sample = Sample {
    create: |key, bytes| {
        let attributes = format!(r#"{{"text":"{}"}}"#, "x".repeat(bytes.min(8_000) / 4));
        let add = |index: usize| {
            let (x, y) = (index % 7, index % 31);
            args(&format!("VADD {key} REDUCE 2 VALUES 3 {x} -{y} 5 e{index} SETATTR {attributes}"))
        };
        (0..bytes.div_ceil(attributes.len())).map(add).collect()
    },
    modify: |key, round| args(&format!("VADD {key} REDUCE 2 VALUES 3 {round} 1 -9 added{round}")),
    read: |key| args(&format!("VSIM {key} VALUES 3 1 2 3 WITHSCORES")),
};

const EXAMPLE: Sample = Sample {
    create: |key, bytes| {
        let data = (0..bytes).map(|index| (index % 251) as u8).collect();
        vec![vec![b"EXAMPLE.APPEND".to_vec(), key.into(), data]]
    },
    modify: |key, round| args(&format!("EXAMPLE.APPEND {key} {round}")),
    read: |key| args(&format!("EXAMPLE.GET {key}")),
};

/// Wraps the commands that create a sample value in a transaction, so that the key cannot be evicted between
/// them.
fn in_transaction(commands: [String; 2]) -> Vec<CommandArgs> {
    ["MULTI", commands[0].as_str(), commands[1].as_str(), "EXEC"].map(args).into()
}
