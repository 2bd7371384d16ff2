package sweep

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
)

// RunWorker runs seeds in one worker process. If the worker dies or hangs, the seed that it was
// running fails.
func RunWorker(o Options, seeds <-chan uint64, results chan<- Result) error {
	cmd := exec.Command(cmp.Or(o.WorkerBinary, os.Args[0]), "-worker", "-bug", o.MutationName)
	if flag := o.scenarioFlag(); flag != "" {
		cmd.Args = append(cmd.Args, flag)
	}

	// One CPU runs the simulation and one the garbage collector. Simulations are small and short,
	// so the collector can run rarely.
	cmd.Env = append(os.Environ(), WorkerModeEnvVar+"=1", "GOMAXPROCS=2", "GOGC=400")
	cmd.Stderr = os.Stderr

	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}

	outPipe, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	out := json.NewDecoder(bufio.NewReader(outPipe))
	for s := range seeds {
		limit := cmp.Or(o.SeedTimeout, SeedTimeoutDefault)
		stopWatchdog := watchWorker(cmd.Process, limit)
		r, err := runSeedOnWorker(in, out, s)

		if killed := stopWatchdog(); killed {
			results <- Result{Seed: s, Violation: fmt.Sprintf("the seed did not end within %v", limit), timedOut: true}
			_ = cmd.Wait() // the kill makes Wait fail; the timeout is already reported
			return nil
		}

		if err != nil {
			r = Result{Seed: s, Violation: fmt.Sprintf("the worker died: %v", err)}
			results <- r
			break
		}
		results <- r
	}

	return errors.Join(in.Close(), cmd.Wait())
}

func runSeedOnWorker(in io.Writer, out *json.Decoder, seed uint64) (r Result, err error) {
	if _, err = fmt.Fprintln(in, seed); err == nil {
		err = out.Decode(&r)
	}
	return r, err
}

// WorkerModeEnvVar is the environment variable that makes a test binary act as a worker.
const WorkerModeEnvVar = "MRSIM_WORKER"

// RunSeedRequestLoop is the worker's main loop. It reads one seed per line and writes one JSON
// Result per line.
func RunSeedRequestLoop(in io.Reader, out io.Writer, run func(seed uint64) Result) error {
	lines := bufio.NewScanner(in)
	enc := json.NewEncoder(out)
	for lines.Scan() {
		var seed uint64
		if _, err := fmt.Sscan(lines.Text(), &seed); err != nil {
			return fmt.Errorf("mrsim: a seed that is no number: %q", lines.Text())
		}
		if err := enc.Encode(run(seed)); err != nil {
			return err
		}
	}
	return lines.Err()
}
