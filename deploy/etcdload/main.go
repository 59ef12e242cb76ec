// Command etcdload is the counterpart of kvbench for etcd. It runs clients that each have one call
// in flight, and prints their throughput and latency as one JSON object with kvbench's field names.
// deploy/bench builds it with the Debian packages golang-go and golang-etcd-server-dev.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"sort"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
)

var (
	endpoints = flag.String("endpoints", "127.0.0.1:2379", "comma-separated client endpoints")
	conns     = flag.Int("conns", 8, "connections to each node, shared by the clients")
	clients   = flag.Int("clients", 64, "number of clients")
	seconds   = flag.Float64("seconds", 10, "measurement time")
	warmup    = flag.Float64("warmup", 2, "seconds of load before the measurement")
	op        = flag.String("op", "put", "put, get (linearizable), txn, watch or lock")
	keys      = flag.Int("keys", 100000, "number of distinct keys")
	valueSize = flag.Int("value-size", 256, "size of each value in bytes")
)

// A call that is unanswered this long after the end of the measurement counts as failed.
const timeout = 10 * time.Second

type result struct {
	microseconds []int64
	failed       int
}

// call runs one operation and reports whether it succeeded. As in kvbench, a read of a missing key
// is a failure.
func call(ctx context.Context, client *clientv3.Client, key, value string) bool {
	if *op == "put" {
		_, err := client.Put(ctx, key, value)
		return err == nil
	}
	response, err := client.Get(ctx, key)
	return err == nil && len(response.Kvs) == 1
}

func runClient(client *clientv3.Client, seed int64, from, until time.Time) (measured result) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	// A context with a deadline would add a timer to every call on the server.
	time.AfterFunc(time.Until(until)+timeout, cancel)
	random := rand.New(rand.NewSource(seed))
	value := strings.Repeat("v", *valueSize)
	for start := time.Now(); start.Before(until); start = time.Now() {
		ok := call(ctx, client, fmt.Sprintf("key-%012d", random.Intn(*keys)), value)
		switch end := time.Now(); {
		case end.Before(from):
		case !ok:
			measured.failed++
		case end.Before(until):
			measured.microseconds = append(measured.microseconds, end.Sub(start).Microseconds())
		}
	}
	return measured
}

// connect rotates the endpoints, so that the connections start at different nodes.
func connect(rotation int) *clientv3.Client {
	nodes := strings.Split(*endpoints, ",")
	first := rotation % len(nodes)
	nodes = append(nodes[first:], nodes[:first]...)
	client, err := clientv3.New(clientv3.Config{Endpoints: nodes, DialTimeout: timeout})
	if err != nil {
		log.Fatalln("etcdload:", err)
	}
	return client
}

func main() {
	flag.Parse()
	isCoordination := coordination[*op] != nil
	if (*op != "put" && *op != "get" && !isCoordination) || *conns < 1 || *clients < 1 ||
		*keys < 1 || *seconds <= 0 || *valueSize < 0 {
		flag.Usage()
		os.Exit(2)
	}
	connections := make([]*clientv3.Client, *conns)
	peers := make([]*clientv3.Client, *conns)
	for i := range connections {
		connections[i] = connect(i)
		if *op == "watch" || *op == "lock" {
			peers[i] = connect(i)
		}
	}
	from := time.Now().Add(time.Duration(*warmup * float64(time.Second)))
	until := from.Add(time.Duration(*seconds * float64(time.Second)))
	results := make(chan result)
	for i := 0; i < *clients; i++ {
		go func(i int) {
			if isCoordination {
				results <- runCoordination(connections[i%*conns], peers[i%*conns], i, from, until)
			} else {
				results <- runClient(connections[i%*conns], int64(i+1), from, until)
			}
		}(i)
	}
	var latencies []int64
	failed := 0
	for i := 0; i < *clients; i++ {
		measured := <-results
		latencies = append(latencies, measured.microseconds...)
		failed += measured.failed
	}
	if len(latencies) == 0 {
		log.Fatalf("etcdload: no call succeeded, and %d failed", failed)
	}
	sort.Slice(latencies, func(a, b int) bool { return latencies[a] < latencies[b] })
	quantile := func(share float64) int64 { return latencies[int(share*float64(len(latencies)-1))] }
	err := json.NewEncoder(os.Stdout).Encode(map[string]interface{}{
		"system": "etcd", "op": *op, "clients": *clients, "conns": *conns,
		"value_size": *valueSize, "keys": *keys, "ops": len(latencies), "failed": failed,
		"ops_per_s": float64(len(latencies)) / *seconds, "p50_us": quantile(0.5),
		"p90_us": quantile(0.9), "p99_us": quantile(0.99), "p999_us": quantile(0.999),
		"max_us": quantile(1),
	})
	if err != nil {
		log.Fatalln("etcdload:", err)
	}
}
