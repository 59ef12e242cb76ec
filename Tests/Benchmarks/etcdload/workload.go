package main

// The put, get, mixed and scan workloads. Each does the same as in kvbench's LoadThread.

import (
	"context"
	"fmt"
	"math"
	"math/rand"
	"time"
)

const (
	longestScan = 100
	// etcd accepts at most 128 operations in a transaction.
	keysPerFill = 128
	// The period at which calls are started with -rate. As in kvbench's Pace, this much delay is
	// not counted as latency.
	resolution = time.Millisecond
	theta      = 0.99
)

func key(index int) string { return fmt.Sprintf("key-%012d", index) }

// zipfian returns a generator of key indexes. It follows Gray et al., "Quickly Generating
// Billion-Record Synthetic Databases" (1994), because rand.Zipf needs an exponent above 1.
func zipfian(count int) func(*rand.Rand) int {
	zeta := 0.0
	for rank := 1; rank <= count; rank++ {
		zeta += math.Pow(float64(rank), -theta)
	}
	zetaOfTwo := 1 + math.Pow(2, -theta)
	eta := (1 - math.Pow(2/float64(count), 1-theta)) / (1 - zetaOfTwo/zeta)
	return func(random *rand.Rand) int {
		u, rank := random.Float64(), 0
		if u*zeta >= zetaOfTwo {
			rank = int(float64(count) * math.Pow(eta*u-eta+1, 1/(1-theta)))
		} else if u*zeta >= 1 {
			rank = 1
		}
		// This prime scatters the hot keys over the key range.
		return rank * 2654435761 % count
	}
}

type workload struct {
	value       values
	choose      func(*rand.Rand) int
	from, until time.Time
	// The times at which calls are due. Nil without -rate.
	due chan time.Time
	// Nil without a script.
	replay func(context.Context) error
}

func (w *workload) call(ctx context.Context, target store, random *rand.Rand) error {
	index, isWrite := w.choose(random), random.Intn(100) < *writes
	switch {
	case w.replay != nil:
		return w.replay(ctx)
	case *op == "put" || *op == "mixed" && isWrite:
		return target.put(ctx, w.value, key(index))
	case changesCollection():
		return target.(valkey).changeCollection(key(index), w.value(), random.Intn(*keys))
	case *op != "scan":
		return target.get(ctx, key(index))
	case isWrite:
		return target.put(ctx, w.value, fmt.Sprintf("%s-%x", key(random.Intn(*keys)), random.Uint64()))
	}
	length := *minScan + random.Intn(longestScan-*minScan+1)
	// Without an upper bound, etcd would count all keys after the start, whatever the limit.
	return target.scan(ctx, key(index), key(index+length), length)
}

// pace offers every call that is due before the end, however late a client takes it.
func (w *workload) pace(start time.Time) {
	defer close(w.due)
	for due := start; due.Before(w.until); due = due.Add(time.Second / time.Duration(*rate)) {
		for time.Now().Before(due) {
			time.Sleep(resolution)
		}
		w.due <- due
	}
}

// next waits for the next call, and returns the time from which its latency is measured.
func (w *workload) next() (time.Time, bool) {
	if w.due == nil {
		now := time.Now()
		return now, now.Before(w.until)
	}
	due, ok := <-w.due
	if now := time.Now(); now.Before(due.Add(resolution)) {
		return now, ok
	}
	return due.Add(resolution), ok
}

func (w *workload) run(ctx context.Context, target store, random *rand.Rand) (measured result) {
	for start, ok := w.next(); ok; start, ok = w.next() {
		err := w.call(ctx, target, random)
		switch end := time.Now(); {
		case end.Before(w.from):
		case err != nil:
			measured.fail(err)
		case end.Before(w.until) || w.due != nil:
			measured.microseconds = append(measured.microseconds, end.Sub(start).Microseconds())
			if !end.Before(w.until) {
				measured.late++
			}
		}
	}
	return measured
}

// fill stores the share of the keys that belongs to one client.
func (w *workload) fill(target store, client int) (measured result) {
	for first := client * keysPerFill; first < *keys; first += *clients * keysPerFill {
		var batch []string
		for index := first; index < first+keysPerFill && index < *keys; index++ {
			batch = append(batch, key(index))
		}
		if err := target.put(context.Background(), w.value, batch...); err != nil {
			measured.fail(err)
			break
		}
	}
	return measured
}
