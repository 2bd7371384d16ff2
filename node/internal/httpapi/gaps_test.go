package httpapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestReadCompactedTopic(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		ctx := testkit.Context(t)
		_, _, err := s.client.CreateTopicOf(ctx, [client.RequestIDBytes]byte{1}, client.NewTopic{
			Name:       "c",
			Partitions: 1,
			Replicas:   1,
			Settings:   map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1"},
		})
		must(t, err)
		const path = "/v1/topics/c/records"
		s.assertResponse("POST", path, "v", http.StatusBadRequest, "has no key")
		s.assertResponse("POST", path+"?key=empty", "old", http.StatusOK, `"offset":0`)
		s.assertResponse("POST", path+"?key=empty", "", http.StatusOK, `"offset":1`)
		_, err = s.client.AppendOnce(ctx, "c", 0, client.Record{Key: []byte("deleted"), Value: []byte("old")},
			client.Record{Key: []byte("deleted")})
		must(t, err)
		testkit.Eventually(t, "the topic is compacted", func() bool {
			desc, err := s.client.Describe(ctx, "c", true)
			must(t, err)
			return desc.GetPartitions()[0].GetCleanEnd() == 4
		})

		const empty, tombstone = `"key":"empty","value":""`, `"key":"deleted","value":null`
		for _, x := range []struct {
			query, lastEventID string
			want               []string // an expected substring of each record
		}{
			{"", "", []string{empty, tombstone}},
			{"?limit=2", "", []string{`"offset":1,`, `"offset":3,`}},
			{"?limit=1", "", []string{empty}},
			{"?from=2", "", []string{tombstone}},
			{"?from=-2", "", []string{tombstone}},
			{"?from=2020-01-01T00:00:00Z", "", []string{empty, tombstone}},
			{"?follow=true&from=start&limit=2", "", []string{"id: 2\n", "id: 4\n"}},
			{"?follow=true&limit=1", "2", []string{tombstone}},
		} {
			code, text := s.sendHTTPRequest("GET", path+x.query, "", "Last-Event-ID", x.lastEventID)
			for _, part := range x.want {
				if code != http.StatusOK || strings.Count(text, `"offset"`) != len(x.want) ||
					!strings.Contains(text, part) {
					t.Errorf("GET %s = %d %s, want 200 with exactly the records %q", path+x.query, code, text, x.want)
				}
			}
		}
	})
}
