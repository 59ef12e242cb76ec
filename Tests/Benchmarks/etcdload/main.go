// Command etcdload is the counterpart of kvbench for etcd and Valkey. It runs clients that each
// have one call in flight, and prints their throughput and latency as one JSON object with
// kvbench's field names. deploy/bench builds it with the Debian packages golang-go and
// golang-etcd-server-dev.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"math/rand"
	"os"
	"sort"
	"time"

	"go.etcd.io/etcd/clientv3"
)

var (
	system    = flag.String("system", "etcd", "etcd, valkey (with two replicas) or redis (kvstore)")
	endpoints = flag.String("endpoints", "127.0.0.1:2379", "comma-separated client endpoints")
	conns     = flag.Int("conns", 8, "connections to each node; with Valkey, equal to -clients")
	clients   = flag.Int("clients", 64, "number of clients")
	seconds   = flag.Float64("seconds", 10, "measurement time; with fill on Valkey, the time limit")
	warmup    = flag.Float64("warmup", 2, "seconds of load before the measurement")
	op        = flag.String("op", "put", "put, get, mixed, scan, txn, watch, lock, update,"+
		" list, fill, hset, zadd, queue or script")
	keys      = flag.Int("keys", 100000, "number of distinct keys")
	valueSize = flag.Int("value-size", 256, "size of each value in bytes")
	distinct  = flag.Bool("distinct-values", false, "write distinct values that compress by half")
	writes    = flag.Int("writes", 0, "percentage of puts with mixed, or of inserts with scan")
	minScan   = flag.Int("min-scan", longestScan, "smallest number of records that a scan reads")
	skew      = flag.String("distribution", "uniform", "key distribution: uniform or zipfian")
	rate      = flag.Int("rate", 0, "calls per second; 0 means as many as possible")
	pageSize  = flag.Int("page", 500, "keys in each page with list, which needs -warmup 0")
	compact   = flag.Float64("compact", 0, "seconds between etcd's compactions; 0 means none")
	seed      = flag.Int64("seed", 1, "random seed")

	scriptFile = flag.String("script", "", "the file with the requests of script")
	protocol   = flag.String("protocol", "", "their protocol: grpc, http or resp")
)

// A call that is unanswered this long after the end of the measurement counts as failed.
const timeout = 10 * time.Second

type result struct {
	microseconds []int64
	// The calls in microseconds that finished after the end of the measurement.
	late       int
	failed     int
	firstError error
}

func (r *result) fail(err error) { r.merge(result{failed: 1, firstError: err}) }

func (r *result) merge(other result) {
	r.microseconds = append(r.microseconds, other.microseconds...)
	r.late += other.late
	r.failed += other.failed
	if r.firstError == nil {
		r.firstError = other.firstError
	}
}

func speaksRESP() bool { return *system == "valkey" || *system == "redis" }

func changesCollection() bool { return *op == "hset" || *op == "zadd" || *op == "queue" }

func flagsAreValid() bool {
	isPlain := *op == "put" || *op == "get" || *op == "mixed" || *op == "fill"
	isOffered := speaksRESP() && (isPlain || changesCollection()) && *conns == *clients ||
		*system == "etcd" && (isPlain || *op == "scan" || coordination[*op] != nil && *rate == 0)
	if *op == "script" {
		isText := *protocol == "http" || *protocol == "resp"
		isOffered = *protocol == "grpc" || isText && *conns == *clients
	}
	return isOffered && *conns >= 1 && *clients >= 1 && *keys >= 1 && *seconds > 0 &&
		*valueSize >= 0 && *writes >= 0 && *writes <= 100 && *minScan >= 1 &&
		*minScan <= longestScan && *rate >= 0 && *rate <= 10_000_000 &&
		*pageSize >= 1 && (*op != "list" || *warmup == 0) &&
		(*compact == 0 || *compact > 0 && *system == "etcd") &&
		(*skew == "uniform" || *skew == "zipfian")
}

func duration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second))
}

func runClients() (total result) {
	var load workload
	load.choose = func(random *rand.Rand) int { return random.Intn(*keys) }
	if *skew == "zipfian" && *keys > 2 {
		load.choose = zipfian(*keys)
	}
	limit := duration(*warmup+*seconds) + timeout
	stores := make([]store, *conns)
	peers := make([]*clientv3.Client, *conns)
	replays := make([]func(context.Context) error, *clients)
	if *op == "script" {
		replays = newReplays(time.Now().Add(limit))
	}
	for i := 0; i < *conns && *op != "script"; i++ {
		if speaksRESP() {
			stores[i] = connectValkey(*endpoints, time.Now().Add(limit))
		} else {
			stores[i] = etcd{connect(i)}
		}
		if *op == "watch" || *op == "lock" {
			peers[i] = connect(i)
		}
	}
	if *compact > 0 {
		go compactRegularly(connect(0), duration(*compact))
	}
	start := time.Now()
	load.from = start.Add(duration(*warmup))
	load.until = load.from.Add(duration(*seconds))
	if *rate > 0 {
		load.due = make(chan time.Time)
		go load.pace(start)
	}
	results := make(chan result)
	for i := 0; i < *clients; i++ {
		go func(i int, target store, load workload) {
			random := rand.New(rand.NewSource(*seed*1_000_003 + int64(i)))
			load.value, load.replay = newValues(random), replays[i]
			ctx, cancel := context.WithCancel(context.Background())
			// A context with a deadline would add a timer to every call on the server.
			time.AfterFunc(limit, cancel)
			switch {
			case *op == "fill":
				results <- load.fill(target, i)
			case coordination[*op] != nil:
				results <- runCoordination(target.(etcd).client, peers[i%*conns], i, load)
			default:
				results <- load.run(ctx, target, random)
			}
		}(i, stores[i%*conns], load)
	}
	for i := 0; i < *clients; i++ {
		total.merge(<-results)
	}
	if *op == "list" {
		*seconds = time.Since(start).Seconds()
	}
	return total
}

func main() {
	flag.Parse()
	if !flagsAreValid() {
		flag.Usage()
		os.Exit(2)
	}
	total := runClients()
	if total.firstError != nil {
		log.Println("etcdload: first failure:", total.firstError)
	}
	latencies := total.microseconds
	if *op == "fill" && total.failed == 0 {
		return
	}
	if len(latencies) == 0 {
		log.Fatalf("etcdload: no call was measured, and %d failed", total.failed)
	}
	sort.Slice(latencies, func(a, b int) bool { return latencies[a] < latencies[b] })
	quantile := func(share float64) int64 { return latencies[int(share*float64(len(latencies)-1))] }
	fields := map[string]interface{}{
		"system": *system, "op": *op, "clients": *clients, "conns": *conns,
		"value_size": *valueSize, "keys": *keys, "ops": len(latencies), "failed": total.failed,
		"ops_per_s": float64(len(latencies)) / *seconds, "p50_us": quantile(0.5),
		"p90_us": quantile(0.9), "p99_us": quantile(0.99), "p999_us": quantile(0.999),
		"max_us": quantile(1),
	}
	if *rate > 0 {
		fields["goodput_per_s"] = float64(len(latencies)-total.late) / *seconds
	}
	if err := json.NewEncoder(os.Stdout).Encode(fields); err != nil {
		log.Fatalln("etcdload:", err)
	}
}
