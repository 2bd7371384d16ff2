package httpapi_test

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestAppendWithExpectedOffset(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const path = "/v1/topics/t/records?partition=0&split=lines&expected_offset="
		s := newFixture(t)
		s.assertResponse("POST", path+"1", "a\nb", 200, `"offset":1,"count":2`)
		s.assertResponse("POST", path+"4", "x", 409, "ends at offset 3")
		s.assertResponse("POST", "/v1/topics/t/records?expected_offset=3", "x", 400, "has 2 partitions")
		for _, invalid := range []string{"", "-1", "end", "9223372036854775807"} {
			s.assertResponse("POST", path+invalid, "x", 400, "expected_offset")
		}

		resp, err := s.httpClient.Post(s.baseURL+path+"0", "text/plain", strings.NewReader("x"))
		must(t, err)
		must(t, resp.Body.Close())
		if got := resp.Header.Get("Multiraft-High-Watermark"); resp.StatusCode != 409 || got != "3" {
			t.Errorf("POST at offset 0 = %d with high watermark %q, want 409 with 3", resp.StatusCode, got)
		}
	})
}

func TestAppendToMirrorIsUnavailable(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := newFixture(t)
		must(t, s.client.Mirrors().CreateTopic(t.Context(), client.NewTopic{Name: "m", Partitions: 1, Replicas: 1},
			&multiraftv1.MirrorSource{ClusterId: "old", TopicId: make([]byte, 16)}))
		s.assertResponse("POST", "/v1/topics/m/records", "x", 503, "read-only mirror")
		s.assertResponse("POST", "/v1/topics/m/records?expected_offset=0", "x", 503, "read-only mirror")
	})
}
