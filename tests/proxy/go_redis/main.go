// Increments counters through go-redis without retries, and exits with an error at the first wrong reply.
//
// Usage: go_redis ADDRESS KEY...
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
)

func main() {
	client := redis.NewClient(&redis.Options{
		Addr: os.Args[1], DB: 1, MaxRetries: -1, ReadTimeout: 2 * time.Minute,
	})
	input := bufio.NewScanner(os.Stdin)
	for round := int64(1); input.Scan(); round++ {
		if err := increment(context.Background(), client, os.Args[2:], round); err != nil {
			log.Fatalf("round %d: %v", round, err)
		}
		fmt.Println(round)
	}
}

// increment adds one to a counter per key in each of three ways: alone, in a pipeline and in a transaction.
func increment(ctx context.Context, client *redis.Client, keys []string, round int64) error {
	var counters []*redis.IntCmd
	pipeline, transaction := client.Pipeline(), client.TxPipeline()
	for _, key := range keys {
		counters = append(counters,
			client.Incr(ctx, "{"+key+"}single"),
			pipeline.Incr(ctx, "{"+key+"}pipeline"),
			transaction.Incr(ctx, "{"+key+"}transaction"))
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
