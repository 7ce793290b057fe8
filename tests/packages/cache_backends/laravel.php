<?php
// Uses every operation of Laravel's cache. Runs one round for each line of input, and prints its number.

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Container\Container;
use Illuminate\Redis\RedisManager;

foreach (['Cache', 'Container', 'Redis'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

function check($actual, $expected): void
{
    if ($actual !== $expected) {
        throw new RuntimeException('expected ' . json_encode($expected) . ', got ' . json_encode($actual));
    }
}

$redis = new RedisManager(new Container(), 'phpredis', [
    'options' => ['prefix' => 'laravel-database-'],
    'default' => ['url' => $argv[1]],
]);
$cache = new Repository(new RedisStore($redis, 'laravel-cache-'));
$limiter = new RateLimiter($cache);
$names = array_map(fn ($index) => "item$index", range(1, 8));

for ($round = 1; fgets(STDIN) !== false; $round++) {
    $values = array_fill_keys($names, "round $round");
    $missing = array_fill_keys($names, null);
    check($cache->putMany($values, 600), true);
    check($cache->many($names), $values);
    check([$cache->pull('item1'), $cache->has('item1'), $cache->forget('item2')], ["round $round", false, true]);
    check([$cache->add('page', 'a', 600), $cache->add('page', 'b', 600)], [true, false]);
    check($cache->remember('page', 600, fn () => 'c'), 'a');
    check([$cache->rememberForever('home', fn () => 'd'), $cache->get('home')], ['d', 'd']);
    check([$cache->increment('visits', 3), $cache->decrement('visits')], [3, 2]);
    check([$limiter->hit('login', 600), $limiter->hit('login', 600)], [1, 2]);
    check($limiter->tooManyAttempts('login', 2), true);

    $lock = $cache->lock('nightly', 600);
    check([$lock->get(), $cache->lock('nightly', 600)->get()], [true, false]);
    check($cache->restoreLock('nightly', $lock->owner())->release(), true);
    check($cache->lock('nightly')->block(600, fn () => 'done'), 'done');

    $cache->tags(['users', 'pages'])->putMany($values, 600);
    $cache->tags(['orders'])->forever('total', 'kept');
    check($cache->tags(['users', 'pages'])->many($names), $values);
    $cache->tags(['users'])->flush();
    check($cache->tags(['users', 'pages'])->many($names), $missing);
    check($cache->tags(['orders'])->get('total'), 'kept');

    check($cache->flush(), true);
    check($cache->many($names), $missing);
    // Phpredis returns false instead of raising some errors.
    check($redis->connection()->client()->getLastError(), null);
    echo "$round\n";
}
