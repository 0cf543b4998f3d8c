// Pull receives and acknowledges a backlog, over HTTP, with franz-go, or from NATS JetStream.
// It prints the records, the seconds, and the median and p99 of one round in milliseconds.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	topic      = "jobs"
	valueBytes = 100
)

var (
	url      = flag.String("url", "", "nats://ADDRESS, kafka://ADDRESS or a cluster's HTTP URL")
	group    = flag.String("group", "workers", "the share group or the durable consumer")
	fill     = flag.Bool("fill", false, "only create the backlog in NATS")
	records  = flag.Int("records", 0, "the size of the backlog")
	workers  = flag.Int("workers", 1, "the number of workers")
	batch    = flag.Int("batch", 1, "the records per call")
	work     = flag.Duration("work", 0, "how long franz-go works on each record")
	duration = flag.Duration("duration", time.Second, "when to stop if records remain")
)

// A round receives records, acknowledges them, and returns their number.
type round func() int

func main() {
	flag.Parse()
	scheme, _, _ := strings.Cut(*url, "://")
	clients := map[string]func() round{"http": httpWorker, "kafka": kafkaWorker, "nats": natsWorker}
	connect, isKnown := clients[scheme]
	if !isKnown {
		log.Fatal("-url must start with http://, kafka:// or nats://")
	}
	if *fill {
		fillStream()
		return
	}
	var count atomic.Int64
	rounds := make([]round, *workers)
	for index := range rounds {
		rounds[index] = connect()
		// The first round joins the group, and does not count.
		rounds[index]()
	}
	// No worker waits for records at the end of the backlog.
	enough := int64(*records - 3**workers**batch)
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

// Each call acknowledges the records of the previous one, and those are what it counts.
func httpWorker() round {
	client := http.Client{Transport: &http.Transport{DisableCompression: true}}
	address := *url + "/share-groups/" + *group + "/records:receive"
	var body bytes.Buffer
	receipts := []string{}
	return func() int {
		acknowledged := len(receipts)
		content := must(json.Marshal(map[string]any{
			"topic_name":  topic,
			"max_records": *batch,
			"acknowledge": map[string]any{"receipts": receipts},
		}))
		response := must(client.Post(address, "application/json", bytes.NewReader(content)))
		defer response.Body.Close()
		body.Reset()
		must(body.ReadFrom(response.Body))
		var list struct {
			Unacknowledged []struct{}
			Data           []struct {
				Receipt string
				Value   struct{ Data string }
			}
		}
		check(json.Unmarshal(body.Bytes(), &list))
		if response.StatusCode != http.StatusOK || len(list.Unacknowledged) > 0 {
			log.Fatal(body.String())
		}
		receipts = receipts[:0]
		for _, record := range list.Data {
			receipts = append(receipts, record.Receipt)
		}
		return acknowledged
	}
}

func kafkaWorker() round {
	client := must(kgo.NewClient(
		kgo.SeedBrokers(strings.TrimPrefix(*url, "kafka://")), kgo.ConsumeTopics(topic),
		kgo.ShareGroup(*group), kgo.ShareMaxRecords(int32(*batch)), kgo.ShareMaxRecordsStrict()))
	return func() int {
		// Each poll accepts the records of the previous one.
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		time.Sleep(time.Duration(fetches.NumRecords()) * *work)
		return fetches.NumRecords()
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
