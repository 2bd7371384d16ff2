package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// produceNumberedRecords appends about 100 records of 1 KiB per second to partition 0 until the
// process is killed. The keys count from 0. It prints each record's offset and key once the record
// is acknowledged.
func produceNumberedRecords(seeds []string, topic string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer client.Close()

	for i, tick := 0, time.Tick(10*time.Millisecond); ; i++ {
		r := &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(i)), Value: make([]byte, 1024)}
		if err := client.ProduceSync(context.Background(), r).FirstErr(); err != nil {
			return err
		}
		fmt.Println(r.Offset, string(r.Key))
		<-tick
	}
}

// followInRack prints the offset and key of each record of partition 0 until it is killed. It
// fetches with franz-go from the given rack, and fails instead of resetting its offset.
func followInRack(seeds []string, topic, rack string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.Rack(rack), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(0)}}))
	if err != nil {
		return err
	}
	defer client.Close()

	for {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, r := range fetches.Records() {
			fmt.Println(r.Offset, string(r.Key))
		}
	}
}
