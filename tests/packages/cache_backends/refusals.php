<?php
// Runs one scenario against the server on a local port, and prints its result or the message of its exception.
// Usage: php refusals.php PORT SCENARIO. A scenario that has no name below is a comma-separated list of commands.

use Illuminate\Container\Container;
use Illuminate\Queue\RedisQueue;
use Illuminate\Redis\RedisManager;
use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;

foreach (['Container', 'Queue', 'Redis'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}
require_once 'Symfony/Component/Cache/autoload.php';

function invalidate_tag(Redis $client): string
{
    $cache = new RedisTagAwareAdapter($client);
    if (!$cache->save($cache->getItem('page')->set('old')->tag('pages'))) {
        return 'not stored';
    }
    $cache->invalidateTags(['pages']);
    return $cache->hasItem('page') ? 'stale' : 'invalidated';
}

function run_commands(Redis $client, string $commands): mixed
{
    foreach (explode(', ', $commands) as $command) {
        $result = match ($command) {
            'MULTI' => $client->multi(),
            'EXEC' => $client->exec(),
            default => $client->rawCommand(...explode(' ', $command)),
        };
    }
    return $result;
}

[, $port, $scenario] = $argv;
$redis = new RedisManager(new Container(), 'phpredis', [
    'options' => ['prefix' => str_starts_with($scenario, 'laravel') ? 'laravel-database-' : ''],
    'default' => ['host' => '127.0.0.1', 'port' => $port],
]);
$queue = new RedisQueue($redis);
$queue->setContainer(new Container());

try {
    $result = match ($scenario) {
        'laravel push' => $queue->push('SendMail'),
        'laravel push with a hash tag' => $queue->push('SendMail', '', '{mail}'),
        'laravel later' => $queue->later(60, 'SendMail'),
        'laravel bulk' => $queue->bulk(['SendMail', 'SendInvoice']),
        'laravel pop' => $queue->pop(),
        'laravel funnel' => $redis->funnel('reports')->limit(3)->then(fn () => 'admitted'),
        'symfony tags' => invalidate_tag($redis->client()),
        default => run_commands($redis->client(), $scenario),
    };
    echo 'returned ', json_encode($result);
} catch (RedisException $exception) {
    for (; $exception !== null; $exception = $exception->getPrevious()) {
        echo 'threw ', $exception->getMessage(), "\n";
    }
}
