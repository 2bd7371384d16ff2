package prometheus

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// promServer is a Prometheus process started by the test.
type promServer struct {
	baseURL string
	logPath string
}

func startPrometheus(ctx context.Context, t *testing.T, config string) *promServer {
	t.Helper()
	port, err := localcluster.FreePorts(1)
	must(t, err)
	dir := t.TempDir()
	addr := fmt.Sprintf("127.0.0.1:%d", port)
	s := &promServer{baseURL: "http://" + addr, logPath: filepath.Join(dir, "log")}
	out, err := os.Create(s.logPath)
	must(t, err)

	cmd := exec.Command("prometheus", "--config.file="+config, "--storage.tsdb.path="+filepath.Join(dir, "data"),
		"--web.listen-address="+addr)
	cmd.Stdout = out
	cmd.Stderr = out
	must(t, cmd.Start())
	t.Cleanup(func() {
		must(t, cmd.Process.Signal(syscall.SIGTERM))
		if err := cmd.Wait(); err != nil {
			t.Errorf("Prometheus exited with %v after SIGTERM, want a clean exit:\n%s", err, s.logTail())
		}
		must(t, out.Close())
	})

	s.waitUntil(t, "Prometheus is ready", func() bool {
		resp, err := http.Get(s.baseURL + "/-/ready")
		if err != nil {
			return false
		}
		must(t, resp.Body.Close())
		return resp.StatusCode == http.StatusOK
	})
	return s
}

func (s *promServer) logTail() string {
	text, err := os.ReadFile(s.logPath)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-4096):])
}

// waitUntil waits until a condition holds and returns how long that took. A failure shows
// Prometheus's log.
func (s *promServer) waitUntil(t *testing.T, what string, condition func() bool) (took time.Duration) {
	t.Helper()
	begin := time.Now()
	testkit.Eventually(t, what, func() error {
		if !condition() {
			return fmt.Errorf("the log of Prometheus:\n%s", s.logTail())
		}
		return nil
	}, testkit.WaitTimeout(liveTestTimeout))
	return time.Since(begin)
}

// get calls the Prometheus HTTP API and decodes the result into data.
func (s *promServer) get(t *testing.T, path string, params url.Values, data any) error {
	t.Helper()
	resp, err := http.Get(s.baseURL + path + "?" + params.Encode())
	must(t, err)
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body)
	must(t, err)
	answer := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err := json.Unmarshal(text, &answer); err != nil {
		t.Fatalf("decoding the response to GET %s failed: %v: %s", path, err, text)
	}
	if answer.Status != "success" {
		return fmt.Errorf("%s", answer.Error)
	}
	return nil
}

// alertState returns "pending", "firing" or "" for the alert with the given name and instance
// label.
func (s *promServer) alertState(t *testing.T, name, instance string) string {
	t.Helper()
	var data struct {
		Alerts []struct {
			Labels map[string]string
			State  string
		}
	}
	must(t, s.get(t, "/api/v1/alerts", nil, &data))

	for _, a := range data.Alerts {
		if a.Labels["alertname"] == name && a.Labels["instance"] == instance {
			return a.State
		}
	}
	return ""
}

// countSamples counts the samples of an expression since the given time, ignoring NaN.
func (s *promServer) countSamples(t *testing.T, expr string, since time.Time) (n int, err error) {
	t.Helper()
	var data struct {
		Result []struct{ Values [][2]any }
	}

	stamp := func(at time.Time) string { return strconv.FormatFloat(float64(at.UnixMilli())/1000, 'f', 3, 64) }
	if err := s.get(t, "/api/v1/query_range",
		url.Values{"query": {expr}, "start": {stamp(since)}, "end": {stamp(time.Now())}, "step": {"1"}},
		&data); err != nil {
		return 0, err
	}

	for _, series := range data.Result {
		for _, v := range series.Values {
			if v[1] != "NaN" {
				n++
			}
		}
	}

	return n, nil
}
