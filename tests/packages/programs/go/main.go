// Uses go-redis or rueidis, and exits at the first error or wrong result.
//
// Usage: programs go-redis|rueidis ADDRESS
//
// Each line on standard input starts one round, whose number is printed when the round is complete.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

const (
	keyCount = 8
	timeout  = time.Minute
)

var ctx = context.Background()

// A step runs one round for one key.
type step func(key string, round int64) error

func main() {
	name := os.Args[1]
	run := map[string]func(string) step{"go-redis": goRedis, "rueidis": rueidisCache}[name](os.Args[2])
	input := bufio.NewScanner(os.Stdin)
	for round := int64(1); input.Scan(); round++ {
		for number := range keyCount {
			if err := run(fmt.Sprintf("%s:%d", name, number), round); err != nil {
				log.Fatalf("%s, round %d: %v", name, round, err)
			}
		}
		fmt.Println(round)
	}
}

// goRedis increments counters alone, in a pipeline and in a transaction. Retries would hide errors.
func goRedis(address string) step {
	client := redis.NewClient(&redis.Options{Addr: address, MaxRetries: -1, ReadTimeout: timeout})
	return func(key string, round int64) error {
		pipeline, transaction := client.Pipeline(), client.TxPipeline()
		counters := []*redis.IntCmd{
			client.Incr(ctx, key),
			pipeline.Incr(ctx, key+":pipeline"),
			transaction.Incr(ctx, "{"+key+"}:first"),
			transaction.Incr(ctx, "{"+key+"}:second"),
		}
		for _, batch := range []redis.Pipeliner{pipeline, transaction} {
			if _, err := batch.Exec(ctx); err != nil {
				return err
			}
		}
		for _, counter := range counters {
			if counter.Err() != nil || counter.Val() != round {
				return fmt.Errorf("unexpected reply: %v", counter)
			}
		}
		return nil
	}
}

// rueidisCache increments a counter, and waits until the client-side cache has the new value.
func rueidisCache(address string) step {
	client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{address}, ConnWriteTimeout: timeout})
	if err != nil {
		log.Fatalf("rueidis: %v", err)
	}
	return func(key string, round int64) error {
		if count, err := client.Do(ctx, client.B().Incr().Key(key).Build()).AsInt64(); err != nil || count != round {
			return fmt.Errorf("INCR returned %d, %v", count, err)
		}
		for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
			result := client.DoCache(ctx, client.B().Get().Key(key).Cache(), time.Hour)
			if count, err := result.AsInt64(); err != nil || count == round && result.IsCacheHit() {
				return err
			}
		}
		return fmt.Errorf("the cached value of %s was not invalidated", key)
	}
}
