package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// isReadMode reports whether the first argument selects read mode, which has its own flags.
func isReadMode() bool { return len(os.Args) > 1 && os.Args[1] == "read" }

// runReadMode implements the "read" subcommand, which measures reading the whole topic. It prints
// the results as one line of JSON, or exits with status 1.
func runReadMode() {
	f := flag.NewFlagSet("read", flag.ExitOnError)
	addrs := f.String("addr", "", "addresses, separated by commas")
	limit := f.Duration("timeout", 5*time.Minute, "for all of it")
	f.Parse(os.Args[2:]) // exits on error

	ctx, cancel := context.WithTimeout(context.Background(), *limit)
	defer cancel()

	figures, err := readAll(ctx, strings.Split(*addrs, ","))
	if err == nil {
		err = json.NewEncoder(os.Stdout).Encode(map[string]any{"read": figures})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// readReport is the result of the "read" subcommand. One MB is 10^6 bytes of record values.
type readReport struct {
	Records     int64   `json:"records"`
	RecordsPerS float64 `json:"records_per_s"`
	MBPerS      float64 `json:"mb_per_s"`
}

// readAll reads all partitions up to the end offsets that they have when it starts.
func readAll(ctx context.Context, addrs []string) (c readReport, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return c, err
	}
	defer cl.Close()

	total, err := sumEndOffsets(ctx, cl)
	if err != nil {
		return c, err
	}

	begun := time.Now()
	bytes := 0
	for c.Records < total {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return c, fmt.Errorf("after %d of %d records: %w", c.Records, total, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			c.Records++
			bytes += len(r.Value)
		})
	}

	seconds := time.Since(begun).Seconds()
	c.RecordsPerS = float64(c.Records) / seconds
	c.MBPerS = float64(bytes) / 1e6 / seconds
	return c, nil
}

// sumEndOffsets returns the sum of the partitions' end offsets. That is the number of records,
// because all partitions start at 0.
func sumEndOffsets(ctx context.Context, cl *kgo.Client) (total int64, err error) {
	meta := kmsg.NewPtrMetadataRequest()
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = kmsg.StringPtr(topic)
	meta.Topics = append(meta.Topics, t)

	described, err := meta.RequestWith(ctx, cl)
	if err != nil {
		return 0, err
	}

	list := kmsg.NewListOffsetsRequestTopic()
	list.Topic = topic
	for _, p := range described.Topics[0].Partitions {
		one := kmsg.NewListOffsetsRequestTopicPartition()
		// -1 requests the end offset
		one.Partition = p.Partition
		one.Timestamp = -1
		list.Partitions = append(list.Partitions, one)
	}

	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	req.Topics = append(req.Topics, list)
	for _, shard := range cl.RequestSharded(ctx, req) { // one request per leader
		if shard.Err != nil {
			return 0, shard.Err
		}
		for _, p := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions {
			total += p.Offset
		}
	}

	return total, nil
}
