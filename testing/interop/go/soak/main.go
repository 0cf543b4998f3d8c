// Soak is the franz-go producer and group member of testing/soak, which checks what it prints.
// Arguments: the brokers, the CA's file, the user, and the topics to read.
// SOAK_PASSWORD has the password.
//
// It produces each input line "TOPIC PARTITION VALUE", and prints "acked" or "read" followed by
// "TOPIC PARTITION OFFSET VALUE".
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {
	go consume()
	producer := connect(
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(200*time.Millisecond),
		kgo.UnknownTopicRetries(-1),
		kgo.StopProducerOnDataLossDetected(),
	)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var record kgo.Record
		_, err := fmt.Sscan(lines.Text(), &record.Topic, &record.Partition, &record.Value)
		if err != nil {
			log.Fatal(err)
		}
		producer.Produce(context.Background(), &record, func(record *kgo.Record, err error) {
			if err != nil {
				log.Fatal(err)
			}
			report("acked", record)
		})
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	authority, err := os.ReadFile(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	user := scram.Auth{User: os.Args[3], Pass: os.Getenv("SOAK_PASSWORD")}
	client, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.SASL(user.AsSha512Mechanism()),
	)...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func consume() {
	client := connect(
		kgo.ConsumeTopics(os.Args[4:]...),
		kgo.ConsumerGroup("soak-franz-go"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// So that a lost marker counts as a loss too.
		kgo.KeepControlRecords(),
		kgo.FetchMinBytes(64<<10),
		kgo.FetchMaxWait(time.Second),
	)
	type topicPartition struct {
		topic     string
		partition int32
	}
	returnedEnds := map[topicPartition]int64{}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(topic string, partition int32, err error) {
			// The client passes aborted records without noting their leader epoch. If they begin
			// an epoch, it reports them as lost at the next election, and reads them again.
			loss, isLoss := errors.AsType[*kgo.ErrDataLoss](err)
			if isLoss && loss.ResetTo < returnedEnds[topicPartition{topic, partition}] {
				log.Fatal(err)
			}
			log.Println(topic, partition, err)
		})
		fetches.EachRecord(func(record *kgo.Record) {
			returnedEnds[topicPartition{record.Topic, record.Partition}] = record.Offset + 1
			if !record.Attrs.IsControl() {
				report("read", record)
			}
		})
	}
}

func report(event string, record *kgo.Record) {
	fmt.Println(event, record.Topic, record.Partition, record.Offset, string(record.Value))
}
