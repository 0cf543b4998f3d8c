// Moving runs a franz-go producer and two consumers until its input ends.
// Arguments: the brokers, the first number. mirror/applications.py describes the protocol.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	topic        = "franz-go"
	finalRecords = 20
)

func main() {
	first, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	running, stop := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	clients.Go(func() { produce(running, first) })
	clients.Go(func() { consume(running, "read_committed", kgo.ReadCommitted()) })
	clients.Go(func() { consume(running, "read_uncommitted", kgo.ReadUncommitted()) })
	_, _ = io.Copy(io.Discard, os.Stdin)
	stop()
	clients.Wait()
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func produce(running context.Context, first int) {
	client := connect(kgo.DefaultProduceTopic(topic))
	defer client.Close()
	var rejected atomic.Bool
	for number, remaining := first, finalRecords; remaining > 0 && !rejected.Load(); number++ {
		if running.Err() != nil {
			remaining--
		}
		text := strconv.Itoa(number)
		client.Produce(context.Background(), kgo.KeyStringRecord(text, text), func(_ *kgo.Record, err error) {
			if err != nil {
				rejected.Store(true)
				fmt.Println("failed", text)
			} else {
				fmt.Println("acked", text)
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	if err := client.Flush(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func consume(running context.Context, isolation string, level kgo.IsolationLevel) {
	client := connect(
		kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup(topic+"-"+isolation),
		kgo.FetchIsolationLevel(level),
		kgo.AutoCommitInterval(200*time.Millisecond),
	)
	defer client.Close()
	for running.Err() == nil {
		fetches := client.PollFetches(running)
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(isolation, string(record.Value)) })
		if err := fetches.Err(); err != nil && running.Err() == nil {
			log.Fatal(err)
		}
	}
	if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
		log.Fatal(err)
	}
}
