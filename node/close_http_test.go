package node

import (
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestCloseAnswersHTTPAppendInFlight(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 1)
		q.create(1, 1)

		web := http.Client{Transport: &http.Transport{DialContext: testkit.NetworkOf(t).DialContext}}
		url := "http://" + cluster.Nodes[1].HTTPAddr() + "/v1/topics/jobs/records"
		body, bodyWriter := io.Pipe()

		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() {
			resp, err := web.Post(url, "text/plain", body)
			if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK {
				t.Errorf("append during Close = %v, %v, want status 200", resp, err)
			}
		})

		_, err := io.WriteString(bodyWriter, "record")
		must(t, err)
		testkit.AdvanceClock(t, 10*time.Millisecond)

		calls.Go(func() { cluster.Stop(1) })
		testkit.AdvanceClock(t, 300*time.Millisecond)
		must(t, bodyWriter.Close())
	})
}
