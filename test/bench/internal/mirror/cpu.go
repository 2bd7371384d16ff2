package mirror

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// cpuMeter measures the CPU use of each part of the benchmark, because all share one machine.
type cpuMeter struct {
	startedAt time.Time
	parts     []cpuPart
}

type cpuPart struct {
	name    string
	pids    []int
	atStart time.Duration
}

func (t *target) startCPUMeter() (*cpuMeter, error) {
	m := &cpuMeter{startedAt: time.Now(), parts: []cpuPart{
		{name: "copier", pids: []int{t.copier.PID()}},
		{name: "nodes", pids: t.PIDs},
		{name: "Kafka", pids: []int{t.source.process.PID()}},
		{name: "clients", pids: []int{os.Getpid()}},
	}}

	for i, p := range m.parts {
		usage, err := harness.ReadResourceUsage(p.pids)
		if err != nil {
			return nil, err
		}
		m.parts[i].atStart = usage.CPUTime
	}
	return m, nil
}

// formatCores lists the average number of cores that each part has used since the start.
func (m *cpuMeter) formatCores() (string, error) {
	var texts []string
	for _, p := range m.parts {
		usage, err := harness.ReadResourceUsage(p.pids)
		if err != nil {
			return "", err
		}

		cores := (usage.CPUTime - p.atStart).Seconds() / time.Since(m.startedAt).Seconds()
		texts = append(texts, fmt.Sprintf("%s %.2f", p.name, cores))
	}
	return strings.Join(texts, ", "), nil
}
