package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
)

// store is a connection to the system under test.
type store interface {
	// put stores a value under each key in one request, and returns when that is durable.
	put(ctx context.Context, value values, keys ...string) error
	// get fails if the key is missing, as in kvbench.
	get(ctx context.Context, key string) error
	// scan reads up to limit records from the range [from, to).
	scan(ctx context.Context, from, to string, limit int) error
}

var errMissing = errors.New("key not found")

type etcd struct{ client *clientv3.Client }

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

func (e etcd) put(ctx context.Context, value values, keys ...string) error {
	if len(keys) == 1 {
		_, err := e.client.Put(ctx, keys[0], value())
		return err
	}
	puts := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		puts[i] = clientv3.OpPut(key, value())
	}
	_, err := e.client.Txn(ctx).Then(puts...).Commit()
	return err
}

func (e etcd) get(ctx context.Context, key string) error {
	return found(e.client.Get(ctx, key))
}

func (e etcd) scan(ctx context.Context, from, to string, limit int) error {
	return found(e.client.Get(ctx, from, clientv3.WithRange(to), clientv3.WithLimit(int64(limit))))
}

func found(response *clientv3.GetResponse, err error) error {
	if err == nil && len(response.Kvs) == 0 {
		return errMissing
	}
	return err
}

// valkey is a connection to a Valkey primary with two replicas, or to kvstore's Redis port. Only
// one client may use it, because WAITAOF blocks the connection.
type valkey struct {
	requests *bufio.Writer
	replies  *bufio.Reader
}

// WAITAOF asks the replicas for their progress once, and they answer before they have synced the
// write. Their next report can take a second. With more clients, another client asks again soon.
// Otherwise, a preceding WAIT delays the request until after the sync. That adds a round trip.
const manyClients = 16

func connectValkey(node string, deadline time.Time) valkey {
	connection, err := net.DialTimeout("tcp", node, timeout)
	if err == nil {
		err = connection.SetDeadline(deadline)
	}
	if err != nil {
		log.Fatalln("etcdload:", err)
	}
	return valkey{bufio.NewWriter(connection), bufio.NewReaderSize(connection, 64<<10)}
}

// queue buffers a command. Errors are reported by the next Flush.
func (v valkey) queue(words ...string) {
	v.requests.WriteString("*" + strconv.Itoa(len(words)) + "\r\n")
	for _, word := range words {
		v.requests.WriteString("$" + strconv.Itoa(len(word)) + "\r\n" + word + "\r\n")
	}
}

// exchange sends the queued commands. For each argument, it reads a line of the replies, which
// must start with that text. It returns the rest of the last line.
func (v valkey) exchange(prefixes ...string) (rest string, err error) {
	if err := v.requests.Flush(); err != nil {
		return "", err
	}
	for _, prefix := range prefixes {
		line, err := v.replies.ReadString('\n')
		if err != nil {
			return "", err
		}
		if !strings.HasPrefix(line, prefix) {
			// The replies that follow could no longer be matched with their requests.
			log.Fatalf("etcdload: expected a reply that starts with %q, found %q", prefix, line)
		}
		rest = strings.TrimSpace(line[len(prefix):])
	}
	return rest, nil
}

func (v valkey) put(_ context.Context, value values, keys ...string) error {
	var prefixes []string
	for _, key := range keys {
		v.queue("SET", key, value())
		prefixes = append(prefixes, "+OK")
	}
	return v.commit(prefixes...)
}

// changeCollection runs one call of the operation hset, zadd or queue.
func (v valkey) changeCollection(member, value string, score int) error {
	switch *op {
	case "hset":
		v.queue("HSET", "hash", member, value)
		return v.commit(":")
	case "zadd":
		v.queue("ZADD", "zset", strconv.Itoa(score), member)
		return v.commit(":")
	}
	v.queue("LPUSH", "queue", value)
	if err := v.commit(":"); err != nil {
		return err
	}
	// Every client pushes first, so no pop finds the queue empty. It may get any client's value.
	v.queue("RPOP", "queue")
	return v.commit("$"+strconv.Itoa(len(value)), "")
}

// commit sends the queued writes, and waits until a majority has synced them.
func (v valkey) commit(prefixes ...string) error {
	replicas, err := v.exchange(append(prefixes, v.queueSync()...)...)
	if err == nil && *system == "valkey" && replicas == "0" {
		return errors.New("no replica has synced the write")
	}
	return err
}

// queueSync returns the prefixes of the replies that confirm the sync. kvstore replies to a write
// only after it, and Valkey needs WAITAOF for the primary and one replica.
func (v valkey) queueSync() (prefixes []string) {
	if *system == "redis" {
		return nil
	}
	if *clients <= manyClients {
		v.queue("WAIT", "1", "0")
		prefixes = append(prefixes, ":")
	}
	v.queue("WAITAOF", "1", "1", "0")
	return append(prefixes, "*2", ":1", ":")
}

func (v valkey) get(_ context.Context, key string) error {
	v.queue("GET", key)
	header, err := v.exchange("$")
	if err != nil {
		return err
	}
	length, err := strconv.Atoi(header)
	if err != nil || length < 0 {
		return fmt.Errorf("%w: the reply has the length %s", errMissing, header)
	}
	_, err = io.CopyN(io.Discard, v.replies, int64(length+len("\r\n")))
	return err
}

func (valkey) scan(context.Context, string, string, int) error {
	return errors.New("Valkey has no ordered scan")
}
