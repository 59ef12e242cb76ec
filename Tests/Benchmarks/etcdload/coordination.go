package main

// The txn, watch and lock workloads. Each does the same as in kvbench's CoordinationLoad.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

// A lock is held this long, so that the other contender is waiting when it is released.
const holdTime = 20 * time.Millisecond

// worker is one client. Its watcher and its second contender use peer, a separate connection.
type worker struct {
	client, peer *clientv3.Client
	key          string
	value        values
	from, until  time.Time
	measured     result
}

var coordination = map[string]func(*worker, context.Context) error{
	"txn": (*worker).transact, "watch": (*worker).watch, "lock": (*worker).lock,
	"update": (*worker).update, "list": (*worker).list,
}

// runCoordination ends at the first error, which counts as one failure.
func runCoordination(client, peer *clientv3.Client, number int, load workload) result {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	time.AfterFunc(time.Until(load.until)+timeout, cancel)
	w := worker{
		client: client, peer: peer, key: fmt.Sprintf("%s-%d", *op, number),
		value: load.value, from: load.from, until: load.until,
	}
	if err := coordination[*op](&w, ctx); err != nil {
		log.Println("etcdload:", err)
		w.measured.failed++
	}
	return w.measured
}

func (w *worker) record(start, end time.Time) {
	if !end.Before(w.from) && end.Before(w.until) {
		w.measured.microseconds = append(w.measured.microseconds, end.Sub(start).Microseconds())
	}
}

func (w *worker) transact(ctx context.Context) error {
	first, second := "{"+w.key+"}a", "{"+w.key+"}b"
	put, err := w.client.Put(ctx, first, w.value())
	if err != nil {
		return err
	}
	version := put.Header.Revision
	for start := time.Now(); start.Before(w.until); start = time.Now() {
		response, err := w.client.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(first), "=", version)).
			Then(clientv3.OpPut(first, w.value()), clientv3.OpPut(second, w.value())).Commit()
		if err != nil {
			return err
		}
		if !response.Succeeded {
			return errors.New("a comparison failed")
		}
		version = response.Header.Revision
		w.record(start, time.Now())
	}
	return nil
}

func (w *worker) watch(ctx context.Context) error {
	responses := w.peer.Watch(ctx, w.key, clientv3.WithCreatedNotify())
	<-responses
	// The event may arrive before the put's response, so a separate goroutine notes its time.
	arrivals := make(chan time.Time, 1)
	go func() {
		defer close(arrivals)
		for response := range responses {
			for range response.Events {
				arrivals <- time.Now()
			}
		}
	}()
	for start := time.Now(); start.Before(w.until); start = time.Now() {
		if _, err := w.client.Put(ctx, w.key, w.value()); err != nil {
			return err
		}
		end, ok := <-arrivals
		if !ok {
			return errors.New("the watch ended before an event arrived")
		}
		w.record(start, end)
	}
	return nil
}

func (w *worker) lock(ctx context.Context) error {
	var guard sync.Mutex
	var lastHolder *clientv3.Client
	var released time.Time
	contend := func(client *clientv3.Client) error {
		session, err := concurrency.NewSession(client, concurrency.WithContext(ctx))
		if err != nil {
			return err
		}
		defer session.Close()
		mutex := concurrency.NewMutex(session, w.key)
		for time.Now().Before(w.until) {
			if err := mutex.Lock(ctx); err != nil {
				return err
			}
			acquired := time.Now()
			time.Sleep(holdTime)
			guard.Lock()
			if lastHolder != nil && lastHolder != client {
				w.record(released, acquired)
			}
			lastHolder, released = client, time.Now()
			guard.Unlock()
			if err := mutex.Unlock(ctx); err != nil {
				return err
			}
		}
		return nil
	}
	other := make(chan error)
	go func() { other <- contend(w.peer) }()
	err := contend(w.client)
	if otherErr := <-other; err == nil {
		return otherErr
	}
	return err
}
