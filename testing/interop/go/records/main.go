// Records is the franz-go client of the nemesis's workload of that name, which defines its output.
// It produces at a steady rate, or reads as a group member, until its input ends.
//
// Arguments: BROKERS TOPIC GROUP, or BROKERS TOPIC PARTITIONS RATE SIZE FIRST_VALUE.
// CA_FILE, SCRAM_USER and SCRAM_PASSWORD select a secure connection.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {
	running, stop := context.WithCancel(context.Background())
	go func() {
		// An error also means that the parent process is gone.
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	if topic, rest := os.Args[2], os.Args[3:]; len(rest) == 1 {
		consume(running, topic, rest[0])
	} else {
		number := func(index int) int64 { return must(strconv.ParseInt(rest[index], 10, 64)) }
		produce(running, topic, number(0), number(1), number(2), number(3))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(options ...kgo.Opt) *kgo.Client {
	if file := os.Getenv("CA_FILE"); file != "" {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(must(os.ReadFile(file)))
		user := scram.Auth{User: os.Getenv("SCRAM_USER"), Pass: os.Getenv("SCRAM_PASSWORD")}
		options = append(options,
			kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(user.AsSha512Mechanism()))
	}
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))...))
}

func produce(running context.Context, topic string, partitions, rate, size, first int64) {
	client := connect(
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(5*time.Millisecond),
		kgo.RecordDeliveryTimeout(120*time.Second),
		kgo.ProduceRequestTimeout(5*time.Second),
		kgo.RequestTimeoutOverhead(time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
		kgo.MetadataMinAge(50*time.Millisecond),
		kgo.MaxBufferedRecords(200_000),
		kgo.UnknownTopicRetries(-1),
		kgo.StopProducerOnDataLossDetected(),
	)
	var sent, last int64
	for began := time.Now(); running.Err() == nil; time.Sleep(5 * time.Millisecond) {
		for due := time.Since(began).Microseconds() * rate / 1_000_000; sent < due; sent++ {
			// No two records may have the same time of invocation.
			last = max(time.Now().UnixNano(), last+1)
			value, invoked := first+sent, last
			payload := bytes.Repeat([]byte("."), int(max(size, 8)))
			binary.BigEndian.PutUint64(payload, uint64(value))
			record := &kgo.Record{Topic: topic, Partition: int32(value % partitions), Value: payload}
			client.TryProduce(context.Background(), record, func(record *kgo.Record, err error) {
				outcome, offset := "ok", record.Offset
				if err != nil {
					outcome, offset = "info", -1
				}
				fmt.Println(outcome, value%partitions, value, offset, invoked, time.Now().UnixNano())
			})
		}
	}
	// Records that do not arrive in time fail by their timeout and are printed too.
	_ = client.Flush(context.Background())
}

func consume(running context.Context, topic, group string) {
	client := connect(
		kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup(group),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// So that a lost marker counts as a loss too.
		kgo.KeepControlRecords(),
		kgo.FetchMinBytes(64<<10),
		kgo.FetchMaxWait(time.Second),
	)
	returnedEnds := map[int32]int64{}
	for running.Err() == nil {
		fetches := client.PollFetches(running)
		fetches.EachError(func(_ string, partition int32, err error) {
			// The client passes aborted records without noting their leader epoch. If they begin
			// an epoch, it reports them as lost at the next election, and reads them again.
			loss, isLoss := errors.AsType[*kgo.ErrDataLoss](err)
			if isLoss && loss.ResetTo < returnedEnds[partition] {
				log.Fatal(err)
			}
		})
		var line []any
		fetches.EachRecord(func(record *kgo.Record) {
			returnedEnds[record.Partition] = record.Offset + 1
			if !record.Attrs.IsControl() {
				line = append(line, record.Partition, record.Offset, binary.BigEndian.Uint64(record.Value))
			}
		})
		fmt.Println(line...)
	}
}
