package localcluster

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// Metrics returns the counters and gauges of the given nodes by name, summed over nodes and labels.
// A metric with the label "reason" also has a sum for each reason, named "NAME/REASON".
func (c *Cluster) Metrics(ctx context.Context, ids ...int) (map[string]float64, error) {
	sums := make(map[string]float64)
	for _, id := range ids {
		if err := scrapeMetrics(ctx, "http://"+c.HTTPAddr(id)+"/metrics", sums); err != nil {
			return nil, fmt.Errorf("metrics of node %d: %w", id, err)
		}
	}
	return sums, nil
}

func scrapeMetrics(ctx context.Context, url string, sums map[string]float64) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close() // A Close error does not matter after a read.

	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("HTTP status %s", resp.Status)
	}
	return sumMetricSamples(resp.Body, sums)
}

func sumMetricSamples(text io.Reader, sums map[string]float64) error {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(text)
	for name, f := range families { // The order does not matter, because each name has its own sum.
		for _, m := range f.GetMetric() {
			value := m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetUntyped().GetValue()
			sums[name] += value

			for _, label := range m.GetLabel() {
				if label.GetName() == "reason" {
					sums[name+"/"+label.GetValue()] += value
				}
			}
		}
	}
	return err
}
