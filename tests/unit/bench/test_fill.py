import redis

from pycluster.bench.definitions.kinds.durability import Dataset
from pycluster.bench.fill import fill_dataset
from pycluster.bench.servers import running_server, server_kind


def test_fill_writes_all_keys_with_distinct_values() -> None:
    dataset = Dataset(strings_100=10, strings_1k=10, hashes=1_201, sorted_sets=3)
    with running_server(server_kind("valkey"), core=None) as server, redis.Redis(port=server.port) as client:
        fill_dataset(server.port, dataset, quick=False)
        assert client.dbsize() == 1_224
        assert client.hget("hash:00000001200", "field:9") == b"000000000012009v"
        assert client.zcard("zset:00000000002") == 100
        assert client.zscore("zset:00000000002", "m000000000000201") == 7_919
