package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// codecNames is indexed by the codec's number in the attributes of a batch.
var codecNames = []string{"none", "gzip", "snappy", "lz4", "zstd"}

var codecsByName = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

// createAndFillTopic creates a compacted topic whose records are eligible for compaction
// immediately. It then writes one batch for each line of input.
func createAndFillTopic(seeds []string, topic string, input io.Reader) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...))
	if err != nil {
		return err
	}
	defer client.Close()

	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic:             topic,
		NumPartitions:     1,
		ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "cleanup.policy", Value: new("compact")}, {Name: "max.compaction.lag.ms", Value: new("1")}},
	}}

	resp, err := req.RequestWith(context.Background(), client)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("creating topic %s: %w", topic, err)
	}

	lines := bufio.NewScanner(input)
	for lines.Scan() {
		codec, records, _ := strings.Cut(lines.Text(), " ")
		if err := writeBatch(seeds, topic, codec, strings.Fields(records)); err != nil {
			return fmt.Errorf("writing a batch with codec %s: %w", codec, err)
		}
	}

	return lines.Err()
}

// writeBatch writes records of the form KEY=VALUE as one batch.
func writeBatch(seeds []string, topic, codec string, records []string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.DefaultProduceTopic(topic), kgo.ManualFlushing(),
		kgo.ProducerBatchCompression(codecsByName[codec]))
	if err != nil {
		return err
	}
	defer client.Close()

	result := kgo.AbortingFirstErrPromise(client)
	for _, record := range records {
		key, value, _ := strings.Cut(record, "=")
		client.Produce(context.Background(), kgo.KeyStringRecord(key, value), result.Promise())
	}
	return errors.Join(client.Flush(context.Background()), result.Err())
}
