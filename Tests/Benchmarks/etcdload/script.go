package main

// The script workload replays requests that scripts.py has encoded. It decodes no reply, so it
// costs less than a client library.

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
	"google.golang.org/grpc"
)

type request struct {
	// The path of a gRPC call.
	Method string
	Data   []byte
	// The number of RESP commands in Data, and whether they must be synced.
	Commands int
	Writes   bool
}

type script struct {
	// An operation fails if its replies have fewer bytes, so that a miss cannot count as fast.
	LeastBytes int
	// Each client repeats its operations. The requests of an operation run one after another.
	Clients [][][]request
	// This many watchers watch the key "watched". An operation ends when each has had an event.
	Watchers int
}

// sender returns the size of the reply.
type sender func(context.Context, request) (int, error)

// newReplays connects, and returns a function for each client that runs its next operation.
func newReplays(deadline time.Time) []func(context.Context) error {
	var all script
	text, err := os.ReadFile(*scriptFile)
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	if err != nil || len(all.Clients) != *clients {
		log.Fatalln("etcdload: the script does not have each client:", err)
	}
	nodes := strings.Split(*endpoints, ",")
	senders := make([]sender, *conns)
	for i := range senders {
		senders[i] = connectSender(nodes[i%len(nodes)], deadline)
	}
	events := watch(all.Watchers)
	var replays []func(context.Context) error
	for i, operations := range all.Clients {
		operations, send, count := operations, senders[i%*conns], 0
		replays = append(replays, func(ctx context.Context) error {
			count++
			err := replay(ctx, operations[count%len(operations)], send, all.LeastBytes)
			for i := 0; i < all.Watchers && err == nil; i++ {
				select {
				case <-events:
				case <-ctx.Done():
					err = ctx.Err()
				}
			}
			return err
		})
	}
	return replays
}

// watch returns a channel with an element for each event that one of the watchers receives.
func watch(watchers int) <-chan struct{} {
	const connections = 9
	events := make(chan struct{}, watchers)
	var links []*clientv3.Client
	for i := 0; i < watchers; i++ {
		if i < connections {
			links = append(links, connect(i))
		}
		link := links[i%connections]
		responses := link.Watch(context.Background(), "watched", clientv3.WithCreatedNotify())
		<-responses
		go func() {
			for response := range responses {
				for range response.Events {
					events <- struct{}{}
				}
			}
		}()
	}
	return events
}

func replay(ctx context.Context, operation []request, send sender, leastBytes int) error {
	total := 0
	for _, each := range operation {
		size, err := send(ctx, each)
		if err != nil {
			return err
		}
		total += size
	}
	if total < leastBytes {
		return fmt.Errorf("the replies have %d bytes, and not at least %d", total, leastBytes)
	}
	return nil
}

func connectSender(node string, deadline time.Time) sender {
	if *protocol != "grpc" {
		link := connectValkey(node, deadline)
		if *protocol == "http" {
			return link.sendHTTP
		}
		return link.sendRESP
	}
	options := grpc.WithDefaultCallOptions(grpc.ForceCodec(sizeCodec{}))
	link, err := grpc.Dial(node, grpc.WithInsecure(), options)
	if err != nil {
		log.Fatalln("etcdload:", err)
	}
	return func(ctx context.Context, each request) (size int, err error) {
		err = link.Invoke(ctx, each.Method, each.Data, &size)
		return size, err
	}
}

// sizeCodec sends bytes as they are, and decodes a reply to its size.
type sizeCodec struct{}

func (sizeCodec) Name() string                                { return "proto" }
func (sizeCodec) Marshal(message interface{}) ([]byte, error) { return message.([]byte), nil }
func (sizeCodec) Unmarshal(data []byte, size interface{}) error {
	*size.(*int) = len(data)
	return nil
}

func (v valkey) sendHTTP(_ context.Context, each request) (int, error) {
	v.requests.Write(each.Data)
	if err := v.requests.Flush(); err != nil {
		return 0, err
	}
	reply, err := http.ReadResponse(v.replies, nil)
	if err != nil {
		return 0, err
	}
	size, err := io.Copy(io.Discard, reply.Body)
	if err == nil && reply.StatusCode/100 != 2 {
		err = fmt.Errorf("the reply has the status %s", reply.Status)
	}
	return int(size), err
}

func (v valkey) sendRESP(_ context.Context, each request) (int, error) {
	v.requests.Write(each.Data)
	var syncReplies []string
	if each.Writes {
		syncReplies = v.queueSync()
	}
	if err := v.requests.Flush(); err != nil {
		return 0, err
	}
	size, refusal, err := skipReplies(v.replies, each.Commands)
	if err == nil {
		_, err = v.exchange(syncReplies...)
	}
	if err == nil {
		err = refusal
	}
	return size, err
}

// skipReplies returns the size of the RESP2 replies, and the last error among them.
func skipReplies(replies *bufio.Reader, count int) (size int, refusal, err error) {
	for ; count > 0 && err == nil; count-- {
		var line []byte
		if line, err = replies.ReadSlice('\n'); err != nil {
			break
		}
		size += len(line)
		switch kind, rest := line[0], line[1:len(line)-2]; {
		case kind == '-':
			refusal = fmt.Errorf("%s", rest)
		case kind == '*' && rest[0] != '-':
			elements, _ := strconv.Atoi(string(rest))
			count += elements
		case kind == '$' && rest[0] != '-':
			length, _ := strconv.Atoi(string(rest))
			length, err = replies.Discard(length + len("\r\n"))
			size += length
		}
	}
	return size, refusal, err
}
