package cost

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	floorName = "floor"
	scaleMax  = 100
)

// build is a multiraftd binary to measure.
type build struct {
	name   string
	binary string // "" for the binary in the directory -bin
}

// options holds the command-line flags.
type options struct {
	binDir     string
	builds     []build // this build, followed by the baselines
	workloads  []workload
	rounds     int
	profileDir string
}

func parseFlags(args []string) (*options, error) {
	var (
		o                          options
		names, selected, baselines []string
		scale                      float64
	)
	for _, w := range workloads {
		names = append(names, w.name)
	}

	f := harness.NewFlags("cost", &o.binDir)
	f.List(&selected, "workloads", []string{"batches", "single", "idle"},
		"workloads to run, from "+strings.Join(names, ", "), names...)
	f.Repeated(&baselines, "baseline", "also measure the multiraftd binary `[NAME=]PATH`; may be repeated")
	f.Rounds(&o.rounds, 5, "how often each system runs under each workload")
	f.Float64Var(&scale, "scale", 1, "multiplies the length of each measurement")
	f.StringVar(&o.profileDir, "profile", "",
		"save CPU and allocation profiles of this build's nodes in `DIR`, in additional runs")
	f.Short("-rounds=1", "-scale=0.2")
	if err := f.Parse(args); err != nil {
		return nil, err
	}

	if !(scale > 0 && scale <= scaleMax) { // This form also rejects NaN.
		return nil, fmt.Errorf("-scale must be above 0 and at most %d", scaleMax)
	}
	for _, name := range selected {
		o.workloads = append(o.workloads, workloads[slices.Index(names, name)].scaled(scale))
	}

	o.builds = []build{{name: harness.Multiraftd}}
	for _, value := range baselines {
		if err := o.addBaseline(value); err != nil {
			return nil, fmt.Errorf("-baseline %s: %w", value, err)
		}
	}
	return &o, nil
}

// addBaseline adds a build given as [NAME=]PATH. The default name is the path.
func (o *options) addBaseline(value string) error {
	name, path, hasName := strings.Cut(value, "=")
	if !hasName {
		path = value
	}
	if name == "" {
		return errors.New("the name is empty")
	}
	if name == floorName || slices.ContainsFunc(o.builds, func(b build) bool { return b.name == name }) {
		return fmt.Errorf("another system has the name %q", name)
	}

	binary, err := exec.LookPath(path)
	if err != nil {
		return err
	}

	o.builds = append(o.builds, build{name: name, binary: binary})
	return nil
}

func (o *options) clusterConfig(b build) harness.Config {
	return harness.Config{Name: b.name, BinDir: o.binDir, Binary: b.binary}
}
