// Works on the topic jobs as a member of the share group workers, until Ctrl-C.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A third of the default lock.
const renewalInterval = 10 * time.Second

func main() {
	worker, err := kgo.NewClient(
		kgo.SeedBrokers(os.Args[1]),
		kgo.ConsumeTopics("jobs"),
		kgo.ShareGroup("workers"),
		kgo.ShareMaxRecords(1),
		kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				log.Print("a job may run again: ", err)
			}
		}),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer worker.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	for ctx.Err() == nil {
		fetches := worker.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) {
			if ctx.Err() == nil {
				log.Print(err)
			}
		})
		for job := range fetches.RecordsAll() {
			job.Ack(workAndRenew(job))
		}
		// Ctrl-C must not cancel the acknowledgements, so they do not use ctx.
		if err := worker.FlushAcks(context.Background()); err != nil {
			log.Print(err)
		}
	}
}

func workAndRenew(job *kgo.Record) kgo.AckStatus {
	done := make(chan kgo.AckStatus)
	go func() { done <- work(job) }()
	for {
		select {
		case result := <-done:
			return result
		case <-time.After(renewalInterval):
			job.Ack(kgo.AckRenew)
		}
	}
}

func work(job *kgo.Record) kgo.AckStatus {
	if !utf8.Valid(job.Value) {
		return kgo.AckReject
	}
	fmt.Printf("%s (attempt %d)\n", job.Value, job.DeliveryCount())
	// This stands for a failure that a retry can fix, such as a timeout.
	if string(job.Value) == "flaky" && job.DeliveryCount() == 1 {
		return kgo.AckRelease
	}
	return kgo.AckAccept
}
