import org.springframework.cache.Cache;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** Uses every operation of Spring's cache. Runs one round for each line of input, and prints its number. */
void main(String[] args) throws Exception {
    var factory = new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(args[0]));
    factory.afterPropertiesSet();
    var locking = RedisCacheManager.builder(RedisCacheWriter.lockingRedisCacheWriter(factory)).build();
    var caches = List.of(RedisCacheManager.create(factory).getCache("users"), locking.getCache("pages"));
    for (int round = 1; IO.readln() != null; round++) {
        for (Cache cache : caches) {
            use(cache, "round " + round);
        }
        IO.println(round);
    }
    factory.destroy();
}

void use(Cache cache, String value) throws Exception {
    for (int key = 0; key < 8; key++) {
        check(cache.get(key), null);
        cache.put(key, value);
        await(cache, key, value);
    }
    check(cache.putIfAbsent(0, "other").get(), value);
    cache.evict(0);
    await(cache, 0, null);
    check(cache.putIfAbsent(0, "other"), null);
    cache.evictIfPresent(1);
    check(cache.get(1, () -> "loaded"), "loaded");
    check(cache.retrieve(2, () -> CompletableFuture.completedFuture("other")).get(), value);
    cache.clear();
    for (int key = 0; key < 8; key++) {
        await(cache, key, null);
    }
    cache.put(3, value);
    await(cache, 3, value);
    cache.invalidate();
}

/** Waits for the effect of `put`, `evict` or `clear`, which Spring Data Redis executes asynchronously. */
void await(Cache cache, int key, String expected) throws InterruptedException {
    var deadline = Instant.now().plusSeconds(60);
    while (!Objects.equals(cache.get(key, String.class), expected) && Instant.now().isBefore(deadline)) {
        Thread.sleep(1);
    }
    check(cache.get(key, String.class), expected);
}

void check(Object actual, Object expected) {
    if (!Objects.equals(actual, expected)) {
        new AssertionError("expected " + expected + ", got " + actual).printStackTrace();
        System.exit(1);
    }
}
