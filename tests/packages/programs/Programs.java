import io.lettuce.core.RedisChannelHandler;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisConnectionStateListener;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;

/**
 * Uses Lettuce or Spring Session. Runs one round for each line of input, and prints its number.
 *
 * <p>Usage: java Programs.java lettuce|spring-session URL
 */
void main(String[] args) {
    try {
        LongConsumer step = args[0].equals("lettuce") ? lettuce(args[1]) : springSession(args[1]);
        for (long round = 1; IO.readln() != null; round++) {
            step.accept(round);
            IO.println(round);
        }
        System.exit(0);
    } catch (Exception error) {
        fail(error);
    }
}

LongConsumer lettuce(String url) {
    var client = RedisClient.create(url);
    client.addListener(new RedisConnectionStateListener() {
        @Override
        public void onRedisDisconnected(RedisChannelHandler<?, ?> connection) {
            fail(new AssertionError("the connection was closed"));
        }
    });
    var commands = client.connect().sync();
    return round -> {
        for (int key = 0; key < 8; key++) {
            check(commands.incr("lettuce:" + key), round);
        }
        commands.multi();
        for (int key = 0; key < 8; key++) {
            commands.incr("{lettuce}:" + key);
        }
        check(commands.exec().stream().filter(count -> count.equals(round)).count(), 8L);
    };
}

LongConsumer springSession(String url) {
    var factory = new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(url));
    factory.afterPropertiesSet();
    var template = new RedisTemplate<String, Object>();
    template.setConnectionFactory(factory);
    template.setKeySerializer(RedisSerializer.string());
    template.setHashKeySerializer(RedisSerializer.string());
    template.afterPropertiesSet();
    var sessions = new RedisSessionRepository(template);
    return round -> logInAndOut(sessions, round);
}

<S extends Session> void logInAndOut(SessionRepository<S> sessions, long round) {
    S session = sessions.createSession();
    session.setAttribute("round", round);
    sessions.save(session);
    String anonymousId = session.getId();
    String id = session.changeSessionId();
    sessions.save(session);
    check(sessions.findById(anonymousId), null);
    check(sessions.findById(id).getAttribute("round"), round);
    sessions.deleteById(id);
    check(sessions.findById(id), null);
}

void check(Object actual, Object expected) {
    if (!Objects.equals(actual, expected)) {
        fail(new AssertionError("expected " + expected + ", got " + actual));
    }
}

void fail(Throwable error) {
    error.printStackTrace();
    Runtime.getRuntime().halt(1);
}
