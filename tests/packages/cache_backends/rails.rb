# Uses every operation of Rails's cache store. Runs one round for each line of input, and prints its number.

require "logger"
require "active_support"
require "active_support/cache"
require "active_support/notifications"

def check(actual, expected)
  raise "expected #{expected.inspect}, got #{actual.inspect}" unless actual == expected
end

# By default, the store hides errors and waits for one second, which a busy machine can exceed.
options = { url: ARGV[0], read_timeout: 120, write_timeout: 120, connect_timeout: 120,
            error_handler: ->(exception:, **) { raise exception } }
cache = ActiveSupport::Cache.lookup_store(:redis_cache_store, **options)
namespaced = ActiveSupport::Cache.lookup_store(:redis_cache_store, namespace: "shop", **options)
names = (1..8).map { |index| "item#{index}" }
$stdout.sync = true

$stdin.each_line.with_index(1) do |_line, round|
  values = names.to_h { |name| [name, round] }
  [cache, namespaced].each do |store|
    store.write_multi(values)
    check store.read_multi(*names, "missing"), values
    check store.delete_multi(names.dup), names.size
    store.write_multi(values, expires_in: 600)
    check store.fetch_multi(*names, "new") { 0 }, values.merge("new" => 0)
    store.delete_matched("item*")
    check store.read_multi(*names), {}
    check store.fetch("page", expires_in: 600, race_condition_ttl: 5) { round }, round
    check [store.read("page"), store.exist?("page")], [round, true]
    check !!store.write("page", 0, unless_exist: true), false
    store.delete("page")
    check store.exist?("page"), false
    check [store.increment("visits", 3, expires_in: 600), store.decrement("visits")], [3, 2]
    store.write_multi(values)
    store.clear
    check store.read_multi(*names, "new"), {}
  end
  check cache.stats.key?("redis_version"), true if cache.respond_to?(:stats)
  puts round
end
