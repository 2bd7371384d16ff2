package sealing

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/parallel"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	produceVersion  = 8 // the last without tagged fields
	responseTimeout = 2 * time.Minute
)

// load sends Produce requests with one batch for each of several partitions. Each connection has
// its own partitions, which it visits in turn.
type load struct {
	broker            string
	topic             *topic
	connections       int
	batchesPerRequest int // must divide partitionsMax if the topic exceeds that
	inFlight          int // requests per connection
	// bytesPerSecond is 0 to send as fast as the responses come.
	bytesPerSecond float64
}

type loadResult struct {
	latencies []time.Duration // sorted; from the time at which each request was due
	megabytes float64
	elapsed   time.Duration
}

func (r loadResult) p99Millis() float64 { return r.latencies[len(r.latencies)*99/100].Seconds() * 1000 }
func (r loadResult) rate() float64      { return r.megabytes / r.elapsed.Seconds() }

func forDuration(d time.Duration) func(sentBytes int64) bool {
	end := time.Now().Add(d)
	return func(int64) bool { return time.Now().Before(end) }
}

func forBytes(bytes float64) func(sentBytes int64) bool {
	return func(sent int64) bool { return float64(sent) < bytes }
}

// run sends while goOn holds for an estimate of the bytes so far.
func (l load) run(ctx context.Context, goOn func(sentBytes int64) bool) (r loadResult, err error) {
	before, began := l.topic.megabytes(), time.Now()
	latencies := make([][]time.Duration, l.connections)
	err = parallel.Try(ctx, l.connections, l.connections, func(ctx context.Context, i int) (err error) {
		latencies[i], err = l.runConnection(ctx, i, goOn)
		return err
	})

	r = loadResult{slices.Concat(latencies...), l.topic.megabytes() - before, time.Since(began)}
	slices.Sort(r.latencies)
	return r, err
}

func (l load) runConnection(
	ctx context.Context, number int, goOn func(int64) bool,
) (latencies []time.Duration, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", l.broker)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	slots, dueTimes := make(chan struct{}, l.inFlight), make(chan time.Time, l.inFlight)
	ctx, cancel := context.WithCancel(ctx)
	received := make(chan error, 1)
	go func() {
		defer cancel()

		reader := bufio.NewReader(conn)
		for due := range dueTimes {
			if err := errors.Join(conn.SetReadDeadline(time.Now().Add(responseTimeout)),
				readResponse(reader)); err != nil {
				received <- err
				return
			}
			latencies = append(latencies, time.Since(due))
			<-slots
		}
		received <- nil
	}()

	err = l.send(ctx, conn, number, goOn, slots, dueTimes)
	close(dueTimes)
	err = errors.Join(<-received, err)
	return latencies, err
}

func (l load) send(
	ctx context.Context, conn net.Conn, number int, goOn func(int64) bool,
	slots chan<- struct{}, dueTimes chan<- time.Time,
) error {
	share := len(l.topic.ends) / l.connections
	partitions := make([]kmsg.ProduceRequestTopicPartition, l.batchesPerRequest)
	req := &kmsg.ProduceRequest{
		Version: produceVersion, Acks: -1, TimeoutMillis: harness.RequestTimeoutMillis,
		Topics: []kmsg.ProduceRequestTopic{{Partitions: partitions}},
	}

	roundBytes := l.topic.batchBytes() * int64(l.batchesPerRequest*l.connections)
	formatter, began := kmsg.NewRequestFormatter(), time.Now()
	var encoded []byte
	for n := 0; goOn(int64(n) * roundBytes); n++ {
		due := time.Now()
		if l.bytesPerSecond > 0 {
			rounds := float64(n) + float64(number)/float64(l.connections)
			due = began.Add(time.Duration(rounds * float64(roundBytes) / l.bytesPerSecond * float64(time.Second)))
		}
		if err := harness.Sleep(ctx, time.Until(due)); err != nil {
			return err
		}

		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}

		for i := range partitions {
			p := number*share + (n*l.batchesPerRequest+i)%share
			req.Topics[0].Topic, partitions[i].Partition = l.topic.locate(p)
			partitions[i].Records = l.topic.appendBatch(partitions[i].Records[:0], p, l.topic.ends[p])
			l.topic.ends[p]++
		}

		encoded = formatter.AppendRequest(encoded[:0], req, int32(n))
		if _, err := conn.Write(encoded); err != nil {
			return err
		}
		dueTimes <- due
	}
	return nil
}

func (t *topic) appendBatch(dst []byte, partition int, offset int64) []byte {
	var storage [smallValueBytes]byte
	r := recordbatch.Record{Value: t.appendValue(storage[:0], partition, offset),
		TimestampMillis: time.Now().UnixMilli()}
	dst, err := recordbatch.Encode(dst, recordbatch.None, []recordbatch.Record{r})
	if err != nil {
		panic("sealing: encode a batch: " + err.Error())
	}
	return dst
}

func readResponse(r io.Reader) error {
	var header [8]byte // size and correlation ID
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return err
	}

	body := make([]byte, binary.BigEndian.Uint32(header[:])-4)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}

	resp := kmsg.ProduceResponse{Version: produceVersion}
	if err := resp.ReadFrom(body); err != nil {
		return err
	}
	for _, p := range resp.Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return fmt.Errorf("producing to partition %d: %w", p.Partition, err)
		}
	}
	return nil
}
