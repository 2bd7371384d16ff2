package node

import (
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestCloseAnswersHTTPRequestsInFlight(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 1)
		q.create(1, 1)

		web := http.Client{Transport: &http.Transport{DialContext: testkit.NetworkOf(t).DialContext}}
		url := "http://" + cluster.Nodes[1].HTTPAddr()
		body, bodyWriter := io.Pipe()

		var calls sync.WaitGroup
		defer calls.Wait()
		for path, body := range map[string]io.Reader{
			"/v1/topics/jobs/records": body, "/v1/queues/q/receive?wait=20s": nil,
		} {
			calls.Go(func() {
				resp, err := web.Post(url+path, "text/plain", body)
				if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusServiceUnavailable {
					t.Errorf("POST %s during Close = %v, %v, want status 503", path, resp, err)
				}
			})
		}

		_, err := io.WriteString(bodyWriter, "record")
		must(t, err)
		testkit.AdvanceClock(t, 10*time.Millisecond)

		calls.Go(func() { cluster.Stop(1) })
		testkit.AdvanceClock(t, 300*time.Millisecond)
		must(t, bodyWriter.Close())
	})
}
