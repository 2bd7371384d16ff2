package cost

import (
	"context"
	"fmt"
	"net/http"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// scrapeCounters returns the counters of all nodes by name, summed over nodes and labels.
//
// Unlike the harness, it requests an uncompressed response. A node allocates about 1 MB for a gzip
// writer whenever its pool is empty, so the cost of a compressed scrape varies too much to subtract.
func scrapeCounters(ctx context.Context, c *harness.Cluster) (map[string]float64, error) {
	sums := make(map[string]float64)
	for node := 1; node <= harness.ServerCount; node++ {
		if err := addCounters(ctx, c.Nodes.HTTPAddr(node), sums); err != nil {
			return nil, fmt.Errorf("reading the metrics of node %d: %w", node, err)
		}
	}
	return sums, nil
}

func addCounters(ctx context.Context, addr string, sums map[string]float64) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept-Encoding", "identity")

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close() // A Close error does not matter after a read.

	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("HTTP status %s", resp.Status)
	}

	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(resp.Body)
	for name, family := range families { // The order does not matter, because each name has its own sum.
		for _, m := range family.GetMetric() {
			sums[name] += m.GetCounter().GetValue()
		}
	}
	return err
}
