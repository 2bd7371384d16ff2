package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"github.com/twmb/franz-go/pkg/sr"
)

// connect returns the options for a Kafka client, and a client of the schema registry.
func connect() ([]kgo.Opt, *sr.Client, error) {
	brokers := cmp.Or(os.Getenv("KAFKA_BROKERS"), "127.0.0.1:9092")
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(brokers, ",")...)}
	registryOptions := []sr.ClientOpt{sr.URLs(cmp.Or(os.Getenv("REGISTRY_URL"), "http://127.0.0.1:7091/registry"))}

	if user, password := os.Getenv("KAFKA_USER"), os.Getenv("KAFKA_PASSWORD"); user != "" {
		ca, err := os.ReadFile(os.Getenv("KAFKA_CA_FILE"))
		if err != nil {
			return nil, nil, fmt.Errorf("reading KAFKA_CA_FILE: %w", err)
		}
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		if !config.RootCAs.AppendCertsFromPEM(ca) {
			return nil, nil, fmt.Errorf("%s contains no certificate", os.Getenv("KAFKA_CA_FILE"))
		}

		login := scram.Auth{User: user, Pass: password}.AsSha256Mechanism()
		options = append(options, kgo.DialTLSConfig(config), kgo.SASL(login))
		registryOptions = append(registryOptions, sr.DialTLSConfig(config.Clone()), sr.BasicAuth(user, password))
	}

	registry, err := sr.NewClient(registryOptions...)
	return options, registry, err
}
