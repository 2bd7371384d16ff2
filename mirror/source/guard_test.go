package source

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/memnet"
)

func must(t testing.TB, err error) {
	t.Helper()

	if err != nil {
		t.Fatal(err)
	}
}

// fill gives every field a value that differs from its default, so that tags are encoded too.
func fill(v reflect.Value) {
	switch {
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[kmsg.Tags]():
		v.Addr().Interface().(*kmsg.Tags).Set(99, []byte("tag"))
	case v.CanInt():
		v.SetInt(0x7172737475767778)
	case v.Kind() == reflect.String:
		v.SetString("text")
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0))
		fill(v.Index(1))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	}
}

func encode(response kmsg.Response, version int16) []byte {
	response.SetVersion(version)
	if response.IsFlexible() && response.Key() != int16(kmsg.ApiVersions) {
		return response.AppendTo([]byte{0})
	}

	return response.AppendTo(nil)
}

func eachSample(visit func(request, []byte)) {
	for key, layout := range layouts {
		for version := range layout.versionMax + 1 {
			response := key.Response()
			visit(request{key, version}, encode(response, version))

			fill(reflect.ValueOf(response).Elem())
			visit(request{key, version}, encode(response, version))
		}
	}
}

func TestLayoutsMatchKmsg(t *testing.T) {
	eachSample(func(req request, data []byte) {
		if s := scanResponse(req, data); !s.Ok() || len(s.Src) != 0 {
			t.Errorf("scan(%v) = ok %t with %d bytes left, want an exact match", req, s.Ok(), len(s.Src))
		}
		if scanResponse(req, data[:len(data)-1]).Ok() {
			t.Errorf("scan(%v) accepted a truncated response", req)
		}
	})
}

// FuzzScanResponse compares the estimate with the memory that kmsg allocates.
func FuzzScanResponse(f *testing.F) {
	if testkit.RaceDetectorEnabled {
		f.Skip("with the race detector, kmsg's append(s, make(...)...) allocates every array twice")
	}

	eachSample(func(req request, data []byte) { f.Add(uint8(req.key), uint8(req.version), data) })
	f.Add(uint8(kmsg.Metadata), uint8(13), encode(metadata(1, 5000), 13))

	f.Fuzz(func(t *testing.T, key, version uint8, data []byte) {
		req := request{kmsg.Key(key), int16(version)}
		layout, ok := layouts[req.key]
		s := scanResponse(req, data)
		if !ok || req.version > layout.versionMax || !s.Ok() {
			return
		}

		response := req.key.Response()
		response.SetVersion(req.version)
		reader := kbin.Reader{Src: data}
		if response.IsFlexible() {
			kmsg.SkipTags(&reader)
		}

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := response.ReadFrom(reader.Src)
		runtime.ReadMemStats(&after)

		// The margin covers the allocator's size classes and the fuzzing engine's goroutines.
		if got := int64(after.TotalAlloc - before.TotalAlloc); got > s.decodedBytes*5/4+64<<10 {
			t.Fatalf("ReadFrom(%v) = %v and allocated %d bytes, want about %d", req, err, got, s.decodedBytes)
		}
	})
}

// mockBroker serves fixed responses in memory. It advertises versions that do not exist yet.
type mockBroker struct {
	responses map[kmsg.Key]kmsg.Response
	tls       *tls.Config
	corrupt   func(frame []byte)
	token     string
}

func (m mockBroker) open(t *testing.T, config *Config) *kgo.Client {
	config.Dial = func(context.Context, string) (net.Conn, error) {
		client, server := memnet.Pipe()
		go m.serve(t, server)
		return client, nil
	}

	client, err := config.Open()
	must(t, err)
	t.Cleanup(client.Close)

	return client
}

func (m mockBroker) serve(t *testing.T, conn net.Conn) {
	defer conn.Close()

	if m.tls != nil {
		conn = tls.Server(conn, m.tls)
	}

	versions := kmsg.NewPtrApiVersionsResponse()
	for key := range int16(100) {
		versions.ApiKeys = append(versions.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: 99})
	}

	authenticated := false
	for size := uint32(0); binary.Read(conn, binary.BigEndian, &size) == nil; {
		data := make([]byte, size)
		if _, err := io.ReadFull(conn, data); err != nil {
			return
		}

		key := kmsg.Key(data[1])
		authenticated = authenticated || bytes.Contains(data, []byte(m.token))
		response, isFixed := m.responses[key]
		switch {
		case key == kmsg.ApiVersions:
			response = versions
		case !isFixed:
			response = key.Response()
		case !authenticated:
			t.Error("the client did not send its credentials")
		}

		frame := kbin.AppendBytes(nil, append(data[4:8:8], encode(response, int16(data[3]))...))
		if isFixed && m.corrupt != nil {
			m.corrupt(frame)
		}
		if _, err := conn.Write(frame); err != nil {
			return
		}
	}
}

func metadata(brokers, topics int) *kmsg.MetadataResponse {
	response := kmsg.NewPtrMetadataResponse()
	for id := range int32(brokers) {
		response.Brokers = append(response.Brokers, kmsg.MetadataResponseBroker{NodeID: id, Host: "mock", Port: 1})
	}

	replicas := []int32{0, 1, 2}
	topic := kmsg.MetadataResponseTopic{
		Topic:      new(strings.Repeat("t", 60)),
		Partitions: []kmsg.MetadataResponseTopicPartition{{Replicas: replicas, ISR: replicas}},
	}
	for range topics {
		response.Topics = append(response.Topics, topic)
	}

	return response
}

func fetch(partitions, aborted, recordBytes int) *kmsg.FetchResponse {
	var topic kmsg.FetchResponseTopic
	for range partitions {
		partition := kmsg.NewFetchResponseTopicPartition()
		partition.CurrentLeader.LeaderID = 1
		partition.AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, aborted)
		partition.RecordBatches = make([]byte, recordBytes)
		topic.Partitions = append(topic.Partitions, partition)
	}

	return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{topic}}
}

func TestGuardLimits(t *testing.T) {
	tagged := fetch(1, 0, 0)
	for tag := range uint32(30_000) {
		tagged.UnknownTags.Set(tag+10, nil)
	}

	for name, test := range map[string]struct {
		response kmsg.Response
		corrupt  func([]byte)
		want     string
	}{
		"100,000 topics": {metadata(brokersMax, 100_000), nil, ""},
		"wide fetch":     {fetch(10_000, 10, 400), nil, ""},
		"large batch":    {fetch(1, 300_000, 10<<20), nil, ""},
		"pinned version": {&kmsg.OffsetFetchResponse{}, nil, ""},
		"many brokers":   {metadata(brokersMax+1, 0), nil, "257 brokers"},
		"many elements":  {fetch(1, 400_000, 0), nil, "bytes of memory"},
		"many tags":      {tagged, nil, "bytes of memory"},
		"no layout":      {&kmsg.SASLAuthenticateResponse{SASLAuthBytes: make([]byte, 5000)}, nil, "4 to 4096"},
		"large frame":    {metadata(1, 1), func(b []byte) { b[0] = 1 }, "outside the limits"},
		"short frame":    {metadata(1, 1), func(b []byte) { clear(b[:4]) }, "outside the limits"},
		"false count":    {metadata(1, 1), func(b []byte) { b[13] = 100 }, "malformed"},
		"wrong ID":       {metadata(1, 1), func(b []byte) { b[4] = 1 }, "correlation ID"},
		"TLS listener":   {metadata(1, 1), func(b []byte) { copy(b, "\x15\x03") }, "security.protocol"},
	} {
		t.Run(name, func(t *testing.T) {
			key := kmsg.Key(test.response.Key())
			mock := mockBroker{responses: map[kmsg.Key]kmsg.Response{key: test.response}, corrupt: test.corrupt}
			client := mock.open(t, &Config{Brokers: []string{"mock:1"}})

			response, err := client.SeedBrokers()[0].Request(t.Context(), key.Request())
			if test.want == "" {
				must(t, err)
				if got := response.GetVersion(); got != layouts[key].versionMax {
					t.Errorf("version = %d, want %d", got, layouts[key].versionMax)
				}
			} else if !errors.Is(err, ErrResponseRejected) || !strings.Contains(err.Error(), test.want) {
				t.Errorf("Request() = %v, want a rejection with %q", err, test.want)
			}
		})
	}
}

func TestGuardDividesLimitAmongBrokers(t *testing.T) {
	for brokers, want := range map[int]error{3: nil, 200: ErrResponseRejected} {
		client := mockBroker{responses: map[kmsg.Key]kmsg.Response{
			kmsg.Metadata:   metadata(brokers, 0),
			kmsg.ListGroups: &kmsg.ListGroupsResponse{Groups: make([]kmsg.ListGroupsResponseGroup, 10_000)},
		}}.open(t, &Config{Brokers: []string{"mock:1"}})

		_, err := client.Broker(1).Request(t.Context(), kmsg.NewPtrListGroupsRequest())
		if !errors.Is(err, want) {
			t.Errorf("ListGroups with %d brokers = %v, want %v", brokers, err, want)
		}
	}
}
