package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	inputTopic   = "input"
	consumerRack = "a"
	// markerKey is the key of the records that the test itself writes to the producers' topics.
	markerKey = "marker"
)

// feeder writes consecutive numbers to the input topic, one to each partition in turn.
type feeder struct {
	mu     sync.Mutex
	client *kgo.Client
	first  int // the number at offset 0 of partition 0
	next   int
}

// span is a range of records in the input topic.
type span struct {
	numbers   []int
	endOffset int64 // the same in all partitions
}

// write appends count records to each partition.
func (f *feeder) write(ctx context.Context, count int) (span, error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	numbers := numberRange(f.next, f.next+count*partitions)
	f.next += len(numbers)

	var records []*kgo.Record
	for _, number := range numbers {
		value := []byte(strconv.Itoa(number))
		records = append(records, &kgo.Record{Topic: inputTopic, Partition: int32(number % partitions), Value: value})
	}

	if err := f.client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return span{}, fmt.Errorf("writing the input: %w", err)
	}
	return span{numbers, int64(f.next-f.first) / partitions}, nil
}

// replaceTopic suspends the feeder while replace deletes and creates the input topic. The argument
// of replace holds the last record of each partition.
func (f *feeder) replaceTopic(replace func(last span) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	last := span{numberRange(f.next-partitions, f.next), int64(f.next-f.first) / partitions}
	f.first = f.next
	f.client.PurgeTopicsFromClient(inputTopic)
	return replace(last)
}

// writeMarkers appends a record without a producer ID to each partition, and returns its value.
func writeMarkers(ctx context.Context, addrs, topics []string) (string, error) {
	client, err := newClient(addrs, kgo.DisableIdempotentWrite())
	if err != nil {
		return "", err
	}
	defer client.Close()

	value := rand.Text()
	var records []*kgo.Record
	for _, topic := range topics {
		for _, p := range allPartitions {
			records = append(records, &kgo.Record{
				Topic:     topic,
				Partition: p,
				Key:       []byte(markerKey),
				Value:     []byte(value),
			})
		}
	}
	return value, client.ProduceSync(ctx, records...).FirstErr()
}

// readBack adds the committed records in the producers' topics to their ledgers. The producers must
// have no open transaction.
func readBack(ctx context.Context, addrs []string, producers []*cell) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeMax)
	defer cancel()

	marker, err := writeMarkers(ctx, addrs, names(producers))
	if err != nil {
		return fmt.Errorf("writing end markers: %w", err)
	}

	client, err := newClient(addrs, kgo.ConsumeTopics(names(producers)...), kgo.FetchMaxWait(pollInterval),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	defer client.Close()

	byTopic := map[string]*cell{}
	for _, c := range producers {
		byTopic[c.name] = c
	}

	finished := map[string]bool{}
	for len(finished) < len(producers)*partitions {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("reading the producers' topics: %w", err)
		}

		for _, record := range fetches.Records() {
			if string(record.Value) == marker {
				finished[fmt.Sprint(record.Topic, record.Partition)] = true
			}
			if string(record.Key) == markerKey {
				continue
			}

			number, err := strconv.Atoi(string(record.Value))
			if err != nil {
				return fmt.Errorf("reading %s: %w", record.Topic, err)
			}

			c := byTopic[record.Topic]
			c.withLock(func() { c.ledger.reads[number]++ })
		}
	}
	return nil
}
