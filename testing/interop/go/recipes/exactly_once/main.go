// Copies the topic greetings to shouts in upper case, exactly once, until Ctrl-C.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"log"
	"os"
	"os/signal"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(os.Args[1]),
		kgo.TransactionalID("shouters-"+rand.Text()),
		kgo.TransactionTimeout(10*time.Second),
		kgo.ConsumeTopics("greetings"),
		kgo.ConsumerGroup("shouters"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(10*time.Second),
	)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	for ctx.Err() == nil {
		fetches := session.PollRecords(ctx, 500)
		fetches.EachError(func(_ string, _ int32, err error) {
			if ctx.Err() == nil {
				log.Print(err)
			}
		})
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := processBatch(session, fetches.Records()); err != nil {
			log.Fatal(err)
		}
	}
}

func processBatch(session *kgo.GroupTransactSession, greetings []*kgo.Record) error {
	// Ctrl-C must not cancel a transaction halfway.
	ctx := context.Background()
	if err := session.Begin(); err != nil {
		return err
	}
	var shouts []*kgo.Record
	for _, greeting := range greetings {
		shouts = append(shouts, &kgo.Record{Topic: "shouts", Value: bytes.ToUpper(greeting.Value)})
	}
	failure := session.ProduceSync(ctx, shouts...).FirstErr()
	if failure != nil {
		log.Print(failure)
	}
	// End commits the offsets with the records. If it aborts instead, it also rewinds.
	committed, err := session.End(ctx, kgo.TransactionEndTry(failure == nil))
	if err == nil && !committed {
		log.Print("aborted")
	}
	return err
}
