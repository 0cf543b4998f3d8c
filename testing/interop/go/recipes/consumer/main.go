// Prints the topic greetings as a member of a consumer group, until Ctrl-C.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(os.Args[1]),
		kgo.ConsumeTopics("greetings"),
		kgo.ConsumerGroup("greeters"),
		kgo.ServerSideBalancer(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
	)
	if err != nil {
		log.Fatal(err)
	}
	// Closing leaves the group.
	defer client.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	for ctx.Err() == nil {
		fetches := client.PollRecords(ctx, 500)
		fetches.EachError(func(_ string, _ int32, err error) {
			if ctx.Err() == nil {
				log.Print(err)
			}
		})
		for record := range fetches.RecordsAll() {
			fmt.Println(string(record.Value))
		}
		// Ctrl-C must not cancel the commit, so it does not use ctx.
		if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
			log.Print("some records may be repeated: ", err)
		}
		client.AllowRebalance()
	}
}
