package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/test/testkit/netns"
)

// probeProcess runs tasks with a Kafka client library of another language. The programs are in
// test/tools/kafka/links, and have the arguments TOPIC PARTITIONS CA_FILE USER PASSWORD. For each input
// line "NAME TASK SEED_BROKER QUEUE", they start a new client, which does what package probe does.
// They print "NAME ok" or "NAME ERROR" before closing the client, and exit when the input ends.
type probeProcess struct {
	cmd     *exec.Cmd
	input   io.WriteCloser
	results sync.Map // name to chan string
	ended   chan error
}

func (c *routedCluster) startProbeProcess(
	ctx context.Context, library string, command ...string,
) (_ *probeProcess, err error) {
	args := append(command[1:], probeTopic, fmt.Sprint(c.partitions()), c.caFile(), appUser, password)
	p := &probeProcess{cmd: c.network.Command(ctx, netns.ClientHost, command[0], args...), ended: make(chan error, 1)}

	logFile, err := os.Create(filepath.Join(c.dir, library+".log"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, logFile.Close()) }()
	p.cmd.Stderr = logFile

	input, inputErr := p.cmd.StdinPipe()
	output, outputErr := p.cmd.StdoutPipe()
	if err := errors.Join(inputErr, outputErr); err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}

	p.input = input
	go func() { p.ended <- p.readResults(output) }()
	return p, nil
}

// readResults ignores a second line for a name, which is an error from closing the client.
func (p *probeProcess) readResults(output io.Reader) error {
	lines := bufio.NewScanner(output)
	for lines.Scan() {
		name, text, _ := strings.Cut(lines.Text(), " ")
		if result, ok := p.results.LoadAndDelete(name); ok {
			result.(chan string) <- text
		}
	}
	return lines.Err()
}

func (p *probeProcess) run(ctx context.Context, t probeTask) error {
	result := make(chan string, 1)
	p.results.Store(t.name, result)
	if _, err := fmt.Fprintln(p.input, t.name, t.kind, t.seedBroker, t.queue); err != nil {
		return err
	}

	select {
	case text := <-result:
		if text != "ok" {
			return errors.New(text)
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *probeProcess) close() error { return errors.Join(p.input.Close(), <-p.ended, p.cmd.Wait()) }
