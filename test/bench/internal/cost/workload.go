package cost

import (
	"fmt"
	"math"
	"time"
)

// workload describes the topics and the requests of a measurement.
type workload struct {
	name    string
	summary string

	topics             int
	partitionsPerTopic int
	recordsPerBatch    int
	valueBytes         int
	batchesPerRequest  int
	requestsInFlight   int  // per leader
	hasConsumer        bool // requires a single partition and one request in flight

	warmupBatches int
	batches       int
	floorBatches  int           // 0 if the floor does not run this workload
	idleTime      time.Duration // if positive, the nodes are measured without load after the warm-up
}

var workloads = []workload{
	{
		name:    "batches",
		summary: "16 KiB batches, 4 per request, 48 partitions",

		topics:             1,
		partitionsPerTopic: 48,
		recordsPerBatch:    15,
		valueBytes:         1024,
		batchesPerRequest:  4,
		requestsInFlight:   5,
		warmupBatches:      1500,
		batches:            12_000,
		floorBatches:       20_000,
	},
	{
		name:    "single",
		summary: "one 100-byte record at a time, with a consumer",

		topics:             1,
		partitionsPerTopic: 1,
		recordsPerBatch:    1,
		valueBytes:         100,
		batchesPerRequest:  1,
		requestsInFlight:   1,
		hasConsumer:        true,
		warmupBatches:      200,
		batches:            1500,
		floorBatches:       3000,
	},
	{
		name:    "many",
		summary: "16 KiB batches, 16 per request, 5,000 partitions",

		topics:             5,
		partitionsPerTopic: 1000,
		recordsPerBatch:    15,
		valueBytes:         1024,
		batchesPerRequest:  16,
		requestsInFlight:   5,
		warmupBatches:      5100,
		batches:            12_000,
	},
	{
		name:    "idle",
		summary: "48 partitions with data, no clients",

		topics:             1,
		partitionsPerTopic: 48,
		recordsPerBatch:    15,
		valueBytes:         1024,
		batchesPerRequest:  4,
		requestsInFlight:   5,
		warmupBatches:      1500,
		idleTime:           5 * time.Second,
	},
}

// scaled multiplies the length of the measurement. The warm-up keeps its length.
func (w workload) scaled(factor float64) workload {
	w.batches = int(math.Ceil(float64(w.batches) * factor))
	w.floorBatches = int(math.Ceil(float64(w.floorBatches) * factor))
	w.idleTime = time.Duration(math.Ceil(float64(w.idleTime) * factor))
	return w
}

func (w workload) isIdle() bool { return w.idleTime > 0 }

func (w workload) topicNames() (names []string) {
	for i := range w.topics {
		names = append(names, fmt.Sprint("cost", i+1))
	}
	return names
}
