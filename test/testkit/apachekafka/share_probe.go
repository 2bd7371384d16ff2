package apachekafka

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// ShareProbeValue is the value of every record that RunShareProbe produces.
var ShareProbeValue = strings.Repeat("x", 100)

// QueueClassPath returns the class path of the Java programs in test/tools/kafka/queues.
func QueueClassPath(binDir string) string {
	return filepath.Join(binDir, "queues") + ":" + filepath.Join(binDir, "kafka", "server", "*")
}

// RunShareProbe runs scenarios of test/tools/kafka/queues/ShareProbe.java, and returns their
// figures by name.
func RunShareProbe(
	ctx context.Context, binDir string, brokers, jvmOptions []string, scenarios ...string,
) (map[string]float64, error) {
	args := []string{
		"-cp", QueueClassPath(binDir), "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"ShareProbe", strings.Join(brokers, ","),
	}

	var log strings.Builder
	cmd := exec.CommandContext(ctx, "java", slices.Concat(jvmOptions, args, scenarios)...)
	cmd.Stderr = &log
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("running ShareProbe: %w\n%s%s", err, output, &log)
	}

	figures := map[string]float64{}
	for line := range strings.Lines(string(output)) {
		var name string
		var value float64
		if _, err := fmt.Sscan(line, &name, &value); err != nil {
			return nil, fmt.Errorf("parsing ShareProbe's line %q: %w", line, err)
		}
		figures[name] = value
	}
	return figures, nil
}
