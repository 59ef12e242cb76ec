// Runs a job queue through go-redis's failover client, with its default options. The arguments are
// the addresses of the Sentinels.
//
// Producers push consecutive numbers until the key "stop" exists, and workers copy them to the list
// "done". The key "ended" then gets the number of jobs. Any error ends the program.
package main

import (
	"context"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	// Debian installs version 9 under this path.
	"github.com/redis/go-redis"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	options := redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: os.Args[1:]}
	client := redis.NewFailoverClient(&options)
	var jobs atomic.Int64
	var isLast atomic.Bool
	var producers, workers sync.WaitGroup
	for i := 0; i < 4; i++ {
		producers.Go(func() {
			for must(client.Exists(ctx, "stop").Result()) == 0 {
				must(client.LPush(ctx, "jobs", jobs.Add(1)-1).Result())
			}
		})
		workers.Go(func() {
			for {
				wasLast := isLast.Load()
				job, err := client.BRPop(ctx, time.Second, "jobs").Result()
				if err != redis.Nil {
					must(client.LPush(ctx, "done", must(job, err)[1]).Result())
				} else if wasLast {
					return
				}
			}
		})
	}
	producers.Wait()
	isLast.Store(true)
	workers.Wait()
	must(client.Set(ctx, "ended", jobs.Load(), 0).Result())
	// The test treats the exit of a process as a failure.
	time.Sleep(time.Hour)
}
