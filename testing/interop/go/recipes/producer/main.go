// Produces eleven records to the topic greetings.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	// The client is idempotent by default.
	client, err := kgo.NewClient(
		kgo.SeedBrokers(os.Args[1]),
		kgo.DefaultProduceTopic("greetings"),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.RecordDeliveryTimeout(2*time.Minute),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	stored, err := client.ProduceSync(ctx, kgo.StringRecord("hello")).First()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("partition %d, offset %d\n", stored.Partition, stored.Offset)

	// Records that are passed together share batches.
	var records []*kgo.Record
	for number := 1; number <= 10; number++ {
		key, value := fmt.Sprint("user-", number), fmt.Sprint("hello ", number)
		records = append(records, kgo.KeyStringRecord(key, value))
	}
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		log.Fatal(err)
	}
}
