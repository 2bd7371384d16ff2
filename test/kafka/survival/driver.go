package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

var clients = []string{"Java", "librdkafka", "franz-go", "sarama", "KafkaJS", "aiokafka", "kafka-python"}

// shareClients lists the clients that have a share consumer.
var shareClients = []string{"Java", "librdkafka", "franz-go"}

// errRetriable wraps an error after which the library requires that the call is repeated.
var errRetriable = errors.New("retriable")

func driverCommand(binDir, client string) []string {
	dir := filepath.Join(binDir, "survival")
	switch client {
	case "Java":
		classPath := dir + "/java:" + binDir + "/kafka/server/*"
		return slices.Concat([]string{"java", "-cp", classPath}, jvmOptions, []string{"Driver"})
	case "franz-go", "sarama":
		return []string{dir + "/go", client}
	case "KafkaJS":
		return []string{"node", dir + "/node/driver.mjs"}
	default:
		return []string{
			dir + "/python/bin/python",
			dir + "/python/drive_" + strings.ReplaceAll(client, "-", "_") + ".py",
		}
	}
}

// driver is the process that holds the client objects of one library.
type driver struct {
	client  string
	cells   map[string]*cell
	cmd     *exec.Cmd
	input   io.Writer
	logFile *os.File
	log     *log.Logger

	// exited is closed when the output has ended. The fields below it may be read afterward.
	exited      chan struct{}
	version     string
	protocolErr error
}

func startDriver(c clusterConfig, client string) (*driver, error) {
	args := append(driverCommand(c.binDir, client), strings.Join(c.brokerAddrs, ","))
	cmd := exec.Command(args[0], args[1:]...)
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	logFile, logErr := os.Create(filepath.Join(c.dir, client+".log"))
	if err := errors.Join(inputErr, outputErr, logErr); err != nil {
		return nil, err
	}

	cmd.Stderr = logFile
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, logFile.Close())
	}

	d := &driver{
		client:  client,
		cells:   map[string]*cell{},
		cmd:     cmd,
		input:   input,
		logFile: logFile,
		log:     log.New(logFile, "", log.Lmicroseconds),
		exited:  make(chan struct{}),
	}
	for _, role := range roles {
		cell := newCell(d, role)
		d.cells[cell.name] = cell
	}

	go d.readOutput(output)
	return d, nil
}

func (d *driver) readOutput(output io.Reader) {
	defer close(d.exited)

	lines := bufio.NewScanner(output)
	for lines.Scan() {
		d.log.Println("<", lines.Text())
		d.protocolErr = errors.Join(d.protocolErr, d.handleLine(lines.Text()))
	}
	d.protocolErr = errors.Join(d.protocolErr, lines.Err())
}

func (d *driver) handleLine(line string) error {
	name, rest, _ := strings.Cut(line, " ")
	kind, text, _ := strings.Cut(rest, " ")

	switch c := d.cells[name]; {
	case kind == "version":
		d.version = text
	case c == nil:
		return fmt.Errorf("the %s driver named an unknown object: %q", d.client, line)
	case kind == "ok":
		c.responses <- nil
	case kind == "error":
		c.responses <- errors.New(text)
	case kind == "retriable":
		c.responses <- fmt.Errorf("%w: %s", errRetriable, text)
	case kind == "warning":
		c.noteError(text)
	default:
		number, err := strconv.Atoi(text)
		if err != nil || kind != "record" {
			return fmt.Errorf("the %s driver sent an invalid line: %q", d.client, line)
		}
		c.noteRecord(number)
	}
	return nil
}

// call sends a command for the client object of c, and waits for the response.
func (d *driver) call(ctx context.Context, c *cell, command string) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}

	d.log.Println(">", c.name, command)
	if _, err := fmt.Fprintln(d.input, c.name, command); err != nil {
		return err
	}

	select {
	case err := <-c.responses:
		return err
	case <-d.exited:
		return errors.New("the process has exited")
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *driver) close() error {
	err := d.cmd.Process.Kill()
	<-d.exited

	_ = d.cmd.Wait() // The process was killed, or its cells already show that it crashed.
	return errors.Join(err, d.protocolErr, d.logFile.Close())
}
