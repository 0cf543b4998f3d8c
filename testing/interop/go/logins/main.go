// Logins has franz-go and Sarama log in.
// Argument: the file of logins (see testing/interop/src/logins).
package main

import (
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	xdg "github.com/xdg-go/scram"
)

const limit = 15 * time.Second

type login struct {
	Name, Address, Protocol, Mechanism, User, Password, Certificate, Topic string

	Seconds int
	// Delegated says that the user is a delegation token. Sarama cannot log in with one.
	Delegated bool
}

// client writes a record, and reads the next one.
type client struct {
	write func(value string) error
	read  func() (string, error)
}

func main() {
	file, err := os.ReadFile(os.Args[1])
	if err != nil {
		panic(err)
	}
	var all sync.WaitGroup
	for line := range strings.Lines(string(file)) {
		var wanted login
		if err := json.Unmarshal([]byte(line), &wanted); err != nil {
			panic(err)
		}
		all.Go(func() { show("franz-go", wanted, franz) })
		all.Go(func() { show("Sarama", wanted, ofSarama) })
	}
	all.Wait()
}

func show(name string, wanted login, connect func(login) (client, error)) {
	outcome := "ok"
	if err := use(name, wanted, connect); err != nil {
		outcome = strings.ReplaceAll(err.Error(), "\n", " ")
	}
	fmt.Printf("%s\t%s\t%s\n", name, wanted.Name, outcome)
}

// use writes records and reads each of them, until the time of the login is over.
func use(name string, wanted login, connect func(login) (client, error)) error {
	client, err := connect(wanted)
	if err != nil {
		return err
	}
	end := time.Now().Add(time.Duration(wanted.Seconds) * time.Second)
	for number := 0; number < 3 || time.Now().Before(end); number++ {
		value := fmt.Sprint(name, wanted.Name, number)
		if err := client.write(value); err != nil {
			return err
		}
		for found := ""; found != value; {
			if found, err = client.read(); err != nil {
				return err
			}
		}
	}
	return nil
}

func franz(wanted login) (client, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(wanted.Address),
		kgo.DefaultProduceTopic(wanted.Topic),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
			wanted.Topic: {0: kgo.NewOffset().AtStart()}}),
		kgo.FetchMaxWait(10 * time.Millisecond),
	}
	if strings.HasSuffix(wanted.Protocol, "SSL") {
		options = append(options, kgo.DialTLSConfig(encryption(wanted)))
	}
	switch wanted.Mechanism {
	case "PLAIN":
		login := plain.Auth{User: wanted.User, Pass: wanted.Password}
		options = append(options, kgo.SASL(login.AsMechanism()))
	case "SCRAM-SHA-256":
		login := scram.Auth{User: wanted.User, Pass: wanted.Password, IsToken: wanted.Delegated}
		options = append(options, kgo.SASL(login.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		login := scram.Auth{User: wanted.User, Pass: wanted.Password, IsToken: wanted.Delegated}
		options = append(options, kgo.SASL(login.AsSha512Mechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: wanted.Password}.AsMechanism()))
	}
	kafka, err := kgo.NewClient(options...)
	if err != nil {
		return client{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := kafka.Ping(ctx); err != nil {
		return client{}, err
	}
	write := func(value string) error {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		return kafka.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()
	}
	read := func() (string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		fetches := kafka.PollRecords(ctx, 1)
		if err := fetches.Err(); err != nil {
			return "", err
		}
		return string(fetches.Records()[0].Value), nil
	}
	return client{write, read}, nil
}

func ofSarama(wanted login) (client, error) {
	config := sarama.NewConfig()
	config.Metadata.Retry.Max = 1
	config.Producer.Return.Successes = true
	config.Consumer.MaxWaitTime = 10 * time.Millisecond
	config.Consumer.Return.Errors = true
	if strings.HasSuffix(wanted.Protocol, "SSL") {
		config.Net.TLS.Enable = true
		config.Net.TLS.Config = encryption(wanted)
	}
	if wanted.Mechanism != "" {
		config.Net.SASL.Enable = true
		config.Net.SASL.Mechanism = sarama.SASLMechanism(wanted.Mechanism)
		config.Net.SASL.User = wanted.User
		config.Net.SASL.Password = wanted.Password
		config.Net.SASL.TokenProvider = token(wanted.Password)
		config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
			if wanted.Mechanism == sarama.SASLTypeSCRAMSHA256 {
				return &conversation{hash: sha256.New}
			}
			return &conversation{hash: sha512.New}
		}
	}
	kafka, err := sarama.NewClient([]string{wanted.Address}, config)
	if err != nil {
		return client{}, err
	}
	producer, err := sarama.NewSyncProducerFromClient(kafka)
	if err != nil {
		return client{}, err
	}
	consumer, err := sarama.NewConsumerFromClient(kafka)
	if err != nil {
		return client{}, err
	}
	write := func(value string) error {
		message := sarama.ProducerMessage{Topic: wanted.Topic, Value: sarama.StringEncoder(value)}
		_, _, err := producer.SendMessage(&message)
		return err
	}
	var partition sarama.PartitionConsumer
	read := func() (string, error) {
		if partition == nil {
			partition, err = consumer.ConsumePartition(wanted.Topic, 0, sarama.OffsetOldest)
			if err != nil {
				return "", err
			}
		}
		select {
		case message := <-partition.Messages():
			return string(message.Value), nil
		case err := <-partition.Errors():
			return "", err
		case <-time.After(limit):
			return "", errors.New("nothing more in time")
		}
	}
	return client{write, read}, nil
}

func encryption(wanted login) *tls.Config {
	authority, err := os.ReadFile("authority.pem")
	if err != nil {
		panic(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(authority)
	if wanted.Certificate != "" {
		own, err := tls.LoadX509KeyPair(wanted.Certificate, wanted.Certificate)
		if err != nil {
			panic(err)
		}
		config.Certificates = []tls.Certificate{own}
	}
	return config
}

// token is a token of OAUTHBEARER for Sarama.
type token string

func (token token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(token)}, nil
}

// conversation is SCRAM for Sarama, which leaves it to a library.
type conversation struct {
	*xdg.ClientConversation
	hash xdg.HashGeneratorFcn
}

func (it *conversation) Begin(user, password, authzID string) error {
	client, err := it.hash.NewClient(user, password, authzID)
	if err == nil {
		it.ClientConversation = client.NewConversation()
	}
	return err
}
