package grpc

import "testing"

func TestParseReportRejectsInvalidInput(t *testing.T) {
	f, err := parseReport([]byte(`{"command":"append","append":{"records":9,"records_per_s":4.5,"mb_per_s":0.25,"latency_ms":{"p50":1.5,"p99":2.5,"max":9},"errors":0}}`))
	if err != nil || f.RecordsPerS != 4.5 || f.MBPerS != 0.25 || f.Latency.P50 != 1.5 || f.Latency.P99 != 2.5 {
		t.Errorf("parseReport(append report) = %+v, %v, want 4.5 records/s, 0.25 MB/s, p50 1.5 and p99 2.5", f, err)
	}
	if f, err := parseReport([]byte(`{"command":"read","read":{"records":9,"records_per_s":4.5}}`)); err != nil ||
		f.RecordsPerS != 4.5 {
		t.Errorf("parseReport(read report) = %+v, %v, want 4.5 records/s", f, err)
	}

	for _, bad := range []string{
		``, `{}`, `{"append":{"records_per_s":9,"errors":1}}`, `{"append":{"records_per_s":"many"}}`,
	} {
		if f, err := parseReport([]byte(bad)); err == nil {
			t.Errorf("parseReport(%q) = %+v, want an error", bad, f)
		}
	}
}
