// Writes and reads one record as a user.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// proof says how the user proves its identity.
type proof struct{ Mechanism, User, Password, Token, Ca, Certificate, Key string }

// scramClient lets sarama use a library for SCRAM.
type scramClient struct {
	hash         scram.HashGeneratorFcn
	conversation *scram.ClientConversation
}

func (client *scramClient) Begin(user, password, authzID string) error {
	started, err := client.hash.NewClient(user, password, authzID)
	if err == nil {
		client.conversation = started.NewConversation()
	}
	return err
}

func (client *scramClient) Step(challenge string) (string, error) {
	return client.conversation.Step(challenge)
}

func (client *scramClient) Done() bool { return client.conversation.Done() }

type token string

func (text token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(text)}, nil
}

func encryption(proof proof) *tls.Config {
	authorities := x509.NewCertPool()
	pem, err := os.ReadFile(proof.Ca)
	must(err)
	check(authorities.AppendCertsFromPEM(pem), "authorities")
	config := &tls.Config{RootCAs: authorities}
	if proof.Certificate != "" {
		own, err := tls.LoadX509KeyPair(proof.Certificate, proof.Key)
		must(err)
		config.Certificates = []tls.Certificate{own}
	}
	return config
}

// secure adds the settings for the environment's LOGIN.
func secure(config *sarama.Config) {
	var proof proof
	must(json.Unmarshal([]byte(os.Getenv("LOGIN")), &proof))
	config.Net.TLS.Enable = true
	config.Net.TLS.Config = encryption(proof)
	config.Net.SASL.Enable = proof.Mechanism != ""
	config.Net.SASL.Mechanism = sarama.SASLMechanism(proof.Mechanism)
	config.Net.SASL.User, config.Net.SASL.Password = proof.User, proof.Password
	config.Net.SASL.TokenProvider = token(proof.Token)
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		if proof.Mechanism == sarama.SASLTypeSCRAMSHA256 {
			return &scramClient{hash: scram.SHA256}
		}
		return &scramClient{hash: scram.SHA512}
	}
}

func login(brokers []string, topic string) {
	config := config()
	config.Metadata.Retry.Max = 1
	config.Producer.Partitioner = sarama.NewManualPartitioner
	producer, err := sarama.NewSyncProducer(brokers, config)
	must(err)
	hello := &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder("hello")}
	_, offset, err := producer.SendMessage(hello)
	must(err)
	must(producer.Close())
	consumer, err := sarama.NewConsumer(brokers, config)
	must(err)
	reader, err := consumer.ConsumePartition(topic, 0, offset)
	must(err)
	select {
	case record := <-reader.Messages():
		check(string(record.Value) == "hello", "record")
	case <-time.After(15 * time.Second):
		check(false, "no record")
	}
}
