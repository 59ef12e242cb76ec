// Subscribes through go-redis with its default options, at the first address. It adds each message
// to the set "heard" at the second address, once for a channel and once for a pattern.
package main

import (
	"context"
	"os"

	// Debian installs version 9 under this path.
	"github.com/redis/go-redis"
)

func main() {
	ctx := context.Background()
	client := redis.NewClient(&redis.Options{Addr: os.Args[1]})
	recorder := redis.NewClient(&redis.Options{Addr: os.Args[2]})
	record := func(subscription *redis.PubSub) {
		for message := range subscription.Channel() {
			recorder.SAdd(ctx, "heard", message.Pattern+message.Payload)
		}
	}
	go record(client.Subscribe(ctx, "news"))
	record(client.PSubscribe(ctx, "n*"))
}
