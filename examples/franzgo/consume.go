package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

func consume(ctx context.Context, options []kgo.Opt) error {
	options = append(options, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())
	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()

	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("fetching orders: %w", err)
		}

		for _, record := range fetches.Records() {
			o, err := decode(record.Value)
			if err != nil {
				return fmt.Errorf("decoding the record at offset %d: %w", record.Offset, err)
			}
			fmt.Printf("%s ordered %s\n", record.Key, o.Item)
		}

		// Ctrl-C must not interrupt the commit.
		if err := client.CommitUncommittedOffsets(context.WithoutCancel(ctx)); err != nil {
			return fmt.Errorf("committing offsets: %w", err)
		}
	}
}

// decode skips the schema ID, because JSON can be read without its schema.
func decode(value []byte) (order, error) {
	var o order
	_, text, err := new(sr.ConfluentHeader).DecodeID(value)
	if err == nil {
		err = json.Unmarshal(text, &o)
	}
	return o, err
}
