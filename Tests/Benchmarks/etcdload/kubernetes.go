package main

// The update and list workloads, and compaction. They use etcd as kube-apiserver does.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const objectsPerClient = 100

// update rewrites the client's own objects in turn, each on condition that it is unchanged.
func (w *worker) update(ctx context.Context) error {
	existing, err := w.client.Get(ctx, w.key+"/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return err
	}
	revisions := map[string]int64{}
	for _, record := range existing.Kvs {
		revisions[string(record.Key)] = record.ModRevision
	}
	for n, start := 0, time.Now(); start.Before(w.until); n, start = n+1, time.Now() {
		object := fmt.Sprintf("%s/%d", w.key, n%objectsPerClient)
		response, err := w.client.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(object), "=", revisions[object])).
			Then(clientv3.OpPut(object, w.value())).Else(clientv3.OpGet(object)).Commit()
		if err != nil {
			return err
		}
		if !response.Succeeded {
			return errors.New("an object was changed by another client")
		}
		revisions[object] = response.Header.Revision
		w.record(start, time.Now())
	}
	return nil
}

// list reads all keys again and again. One list can outlast -seconds, so the measurement continues
// until every list has finished.
func (w *worker) list(context.Context) error {
	for start := time.Now(); start.Before(w.until); start = time.Now() {
		if err := w.readPages(); err != nil {
			return err
		}
		w.measured.microseconds = append(w.measured.microseconds, time.Since(start).Microseconds())
	}
	return nil
}

func (w *worker) readPages() error {
	next, revision := key(0), int64(0)
	for remaining := *keys; remaining > 0; {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		page, err := w.client.Get(ctx, next, clientv3.WithRange(key(*keys)),
			clientv3.WithLimit(int64(*pageSize)), clientv3.WithRev(revision))
		cancel()
		if err := found(page, err); err != nil {
			return err
		}
		if page.Count != int64(remaining) {
			return fmt.Errorf("a page counts %d remaining keys instead of %d", page.Count, remaining)
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		remaining -= len(page.Kvs)
		next = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
	return nil
}

// compactRegularly discards the history that is older than one interval, until the program ends.
func compactRegularly(client *clientv3.Client, interval time.Duration) {
	for {
		marker, err := client.Put(context.Background(), "compaction", "")
		if err == nil {
			time.Sleep(interval)
			_, err = client.Compact(context.Background(), marker.Header.Revision)
		}
		if err != nil {
			log.Fatalln("etcdload: compaction failed:", err)
		}
	}
}
