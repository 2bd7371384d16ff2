package kafka

import (
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/measure"
)

// requestCounters holds the metrics of each request type, by its key. Only a type that has occurred has
// series, because most of them never do.
type requestCounters [kmsg.MaxKey + 1]struct {
	count    atomic.Uint64
	duration measure.Durations
}

// wordStart matches the first letter of a word in a name such as AlterUserSCRAMCredentials or DescribeACLs.
var wordStart = regexp.MustCompile(`([a-z])([A-Z])|([A-Z])([A-Z][a-z]{2})`)

// requestLabels holds the name of each request type in snake case.
var requestLabels = func() (labels [kmsg.MaxKey + 1]string) {
	for key := range labels {
		labels[key] = strings.ToLower(wordStart.ReplaceAllString(kmsg.Key(key).Name(), "${1}${3}_${2}${4}"))
	}
	return labels
}()

// eachRequestType calls f for the types that have occurred, and always for Produce and Fetch.
func (c *Counters) eachRequestType(f func(label string, count uint64, duration *measure.Durations)) {
	for key := range c.requests {
		r := &c.requests[key]
		if count := r.count.Load(); count > 0 || kmsg.Key(key) == kmsg.Produce || kmsg.Key(key) == kmsg.Fetch {
			f(requestLabels[key], count, &r.duration)
		}
	}
}

// EachHistogram calls f for every histogram.
func (c *Counters) EachHistogram(f func(name, label, value, help string, r measure.Reading)) {
	c.eachRequestType(func(label string, _ uint64, duration *measure.Durations) {
		f("kafka_request_duration_seconds", "request", label,
			"Time from reading a Kafka request until its response is ready. It includes the waits for records, "+
				"for a rebalance, and for the earlier requests of the connection.", duration.Read())
	})
}

func (c *Counters) countRequest(key kmsg.Key) { c.requests[key].count.Add(1) }

func (c *Counters) observeRequest(key kmsg.Key, startedAt time.Time) {
	c.requests[key].duration.Observe(int64(time.Since(startedAt)))
}
