package kafka

import (
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/measure"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// countedErrorCodes lists the Kafka errors that have their own metric series, sorted by code. All
// other errors are counted as "other".
var countedErrorCodes = func() []*kerr.Error {
	all := append(handler.MappedErrors(), kerr.LeaderNotAvailable, kerr.UnsupportedVersion,
		kerr.SaslAuthenticationFailed)
	slices.SortFunc(all, func(a, b *kerr.Error) int { return int(a.Code) - int(b.Code) })
	return slices.Compact(all)
}()

// errorCounterArrayLen is the size of the per-code counter array. It must exceed every counted
// error code.
const errorCounterArrayLen = 192

// Counters holds a node's metrics on Kafka connections, requests and errors.
type Counters struct {
	OpenConnections atomic.Int64

	requests requestCounters
	// Indexed by error code; index 0 counts the codes that are not in countedErrorCodes.
	errorsByCode [errorCounterArrayLen]atomic.Uint64

	fetchedBytesSameRack, fetchedBytesOtherRack atomic.Uint64
}

// Each calls f for every counter.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	const requests, errors = "Kafka requests received by this node.",
		"Errors returned to Kafka clients. Each partition, consumer group or topic that fails in a request " +
			"counts as one error."
	c.eachRequestType(func(label string, count uint64, _ *measure.Durations) {
		f("kafka_requests_total", "request", label, requests, count)
	})

	for _, e := range countedErrorCodes {
		f("kafka_errors_total", "code", strings.ToLower(e.Message), errors, c.errorsByCode[e.Code].Load())
	}

	f("kafka_errors_total", "code", "other", errors, c.errorsByCode[0].Load())
	const fetched = "Bytes of records that this node sent to Kafka consumers that set client.rack, " +
		"by whether the consumer is in the same rack as this node."
	f("kafka_rack_fetched_bytes_total", "rack", "same", fetched, c.fetchedBytesSameRack.Load())
	f("kafka_rack_fetched_bytes_total", "rack", "other", fetched, c.fetchedBytesOtherRack.Load())
}

// countError returns the number of errors that it has counted.
func (c *Counters) countError(code int16) int {
	if code == 0 {
		return 0
	}
	if !slices.ContainsFunc(countedErrorCodes, func(e *kerr.Error) bool { return e.Code == code }) {
		code = 0
	}
	c.errorsByCode[code].Add(1)
	return 1
}

// countResponse counts the errors in a response, and returns their number. It handles the large
// and frequent response types without reflection.
func (c *Counters) countResponse(resp kmsg.Response) (count int) {
	switch r := resp.(type) {
	case *kmsg.ProduceResponse:
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				count += c.countError(r.Topics[i].Partitions[j].ErrorCode)
			}
		}
	case *fetchResponse:
		count += c.countResponse(r.FetchResponse)
	case *kmsg.FetchResponse:
		count += c.countError(r.ErrorCode)
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				count += c.countError(r.Topics[i].Partitions[j].ErrorCode)
			}
		}
	case *kmsg.MetadataResponse:
		for i := range r.Topics {
			count += c.countError(r.Topics[i].ErrorCode)
			for j := range r.Topics[i].Partitions {
				count += c.countError(r.Topics[i].Partitions[j].ErrorCode)
			}
		}
	default:
		v := reflect.ValueOf(resp).Elem()
		count += c.countErrorFields(v, errorLayoutOf(v.Type()))
	}
	return count
}

// countErrorFields uses reflection to count the ErrorCode fields of a kmsg struct and of the
// structs in its slices.
func (c *Counters) countErrorFields(v reflect.Value, layout *errorLayout) (count int) {
	if layout.codeField != nil {
		count += c.countError(int16(v.FieldByIndex(layout.codeField).Int()))
	}

	for _, list := range layout.lists {
		elements := v.Field(list.field)
		for i := range elements.Len() {
			count += c.countErrorFields(elements.Index(i), list.element)
		}
	}
	return count
}

// errorLayout locates the ErrorCode fields in a kmsg struct, because finding a field by its name in each
// element would take as long as building the response.
type errorLayout struct {
	codeField []int // nil if the struct has no ErrorCode
	lists     []errorList
}

// errorList is a slice field whose elements have error codes.
type errorList struct {
	field   int
	element *errorLayout
}

var errorLayouts sync.Map // reflect.Type to *errorLayout

func errorLayoutOf(t reflect.Type) *errorLayout {
	if known, ok := errorLayouts.Load(t); ok {
		return known.(*errorLayout)
	}

	code, _ := t.FieldByName("ErrorCode")
	layout := &errorLayout{codeField: code.Index}
	for i := range t.NumField() {
		if f := t.Field(i).Type; f.Kind() == reflect.Slice && f.Elem().Kind() == reflect.Struct {
			if element := errorLayoutOf(f.Elem()); element.codeField != nil || element.lists != nil {
				layout.lists = append(layout.lists, errorList{i, element})
			}
		}
	}

	errorLayouts.Store(t, layout)
	return layout
}
