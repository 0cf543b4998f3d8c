// Pull receives and acknowledges a backlog, from Milena over HTTP or from NATS JetStream.
// It prints the records, the seconds, and the median and p99 of one round in milliseconds.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	topic      = "jobs"
	valueBytes = 100
)

var (
	url      = flag.String("url", "", "nats://HOST:PORT, or http://HOST:PORT/v3/clusters/ID")
	group    = flag.String("group", "workers", "the share group or the durable consumer")
	fill     = flag.Bool("fill", false, "only create the backlog in NATS")
	records  = flag.Int("records", 0, "the size of the backlog")
	workers  = flag.Int("workers", 1, "the number of workers")
	batch    = flag.Int("batch", 1, "the records per call")
	duration = flag.Duration("duration", time.Second, "when to stop if records remain")
)

// A round receives records, waits until their acknowledgements are confirmed, and counts them.
type round func() int

func main() {
	flag.Parse()
	if *url == "" {
		log.Fatal("-url is required")
	}
	if *fill {
		fillStream()
		return
	}
	connect := httpWorker
	if strings.HasPrefix(*url, "nats:") {
		connect = natsWorker
	}
	var count atomic.Int64
	rounds := make([]round, *workers)
	for index := range rounds {
		rounds[index] = connect()
		count.Add(int64(rounds[index]()))
	}
	// No worker waits for records at the end of the backlog.
	enough := int64(*records - *workers**batch)
	times := make([][]float64, *workers)
	var running sync.WaitGroup
	began := time.Now()
	for index, next := range rounds {
		running.Go(func() {
			for time.Since(began) < *duration && count.Load() < enough {
				start := time.Now()
				count.Add(int64(next()))
				times[index] = append(times[index], time.Since(start).Seconds()*1000)
			}
		})
	}
	running.Wait()
	seconds := time.Since(began).Seconds()
	all := slices.Concat(times...)
	slices.Sort(all)
	fmt.Println(count.Load(), seconds, all[len(all)/2], all[len(all)*99/100])
}

func httpWorker() round {
	client := http.Client{Transport: &http.Transport{DisableCompression: true}}
	post := func(verb string, request map[string]any) []byte {
		address := *url + "/share-groups/" + *group + "/records:" + verb
		content := bytes.NewReader(must(json.Marshal(request)))
		response := must(client.Post(address, "application/json", content))
		defer response.Body.Close()
		body := must(io.ReadAll(response.Body))
		if response.StatusCode != http.StatusOK {
			log.Fatalf("%s: %s", verb, body)
		}
		return body
	}
	return func() int {
		var list struct {
			Data []struct {
				Receipt string
				Value   struct{ Data string }
			}
		}
		request := map[string]any{"topic_name": topic, "max_records": *batch}
		check(json.Unmarshal(post("receive", request), &list))
		var receipts []string
		for _, record := range list.Data {
			receipts = append(receipts, record.Receipt)
		}
		post("acknowledge", map[string]any{"receipts": receipts})
		return len(receipts)
	}
}

func natsWorker() round {
	stream := must(jetstream.New(must(nats.Connect(*url))))
	config := jetstream.ConsumerConfig{Durable: *group, AckPolicy: jetstream.AckExplicitPolicy}
	consumer := must(stream.CreateOrUpdateConsumer(context.Background(), topic, config))
	return func() int {
		fetched := must(consumer.Fetch(*batch))
		var messages []jetstream.Msg
		for message := range fetched.Messages() {
			messages = append(messages, message)
		}
		check(fetched.Error())
		// The server handles a connection's acknowledgements in order, so one confirms them all.
		last := len(messages) - 1
		for _, message := range messages[:last] {
			check(message.Ack())
		}
		check(messages[last].DoubleAck(context.Background()))
		return len(messages)
	}
}

func fillStream() {
	fail := func(_ jetstream.JetStream, _ *nats.Msg, err error) { check(err) }
	connection := must(nats.Connect(*url))
	stream := must(jetstream.New(connection, jetstream.WithPublishAsyncErrHandler(fail)))
	config := jetstream.StreamConfig{Name: topic, Storage: jetstream.FileStorage}
	must(stream.CreateStream(context.Background(), config))
	value := bytes.Repeat([]byte("x"), valueBytes)
	for range *records {
		must(stream.PublishAsync(topic, value, jetstream.WithStallWait(time.Minute)))
	}
	<-stream.PublishAsyncComplete()
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
