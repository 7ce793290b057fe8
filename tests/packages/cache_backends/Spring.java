import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import org.springframework.cache.Cache;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.cache.RedisCacheWriter;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;

/** Uses every operation of Spring's cache. Runs one round for each line of input, and prints its number. */
public class Spring {
    public static void main(String[] args) throws Exception {
        var factory = new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(args[0]));
        factory.afterPropertiesSet();
        var locking = RedisCacheManager.builder(RedisCacheWriter.lockingRedisCacheWriter(factory)).build();
        var caches = List.of(RedisCacheManager.create(factory).getCache("users"), locking.getCache("pages"));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (int round = 1; input.readLine() != null; round++) {
            for (Cache cache : caches) {
                use(cache, "round " + round);
            }
            System.out.println(round);
        }
        factory.destroy();
    }

    static void use(Cache cache, String value) throws Exception {
        for (int key = 0; key < 8; key++) {
            check(cache.get(key), null);
            cache.put(key, value);
            check(cache.get(key, String.class), value);
        }
        check(cache.putIfAbsent(0, "other").get(), value);
        cache.evict(0);
        check(cache.putIfAbsent(0, "other"), null);
        cache.evictIfPresent(1);
        check(cache.get(1, () -> "loaded"), "loaded");
        check(cache.retrieve(2, () -> CompletableFuture.completedFuture("other")).get(), value);
        cache.clear();
        check(cache.get(3), null);
        cache.put(3, value);
        cache.invalidate();
    }

    static void check(Object actual, Object expected) {
        if (!Objects.equals(actual, expected)) {
            new AssertionError("expected " + expected + ", got " + actual).printStackTrace();
            System.exit(1);
        }
    }
}
