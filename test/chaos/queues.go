package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	queueName, queueTopic = "workers", "jobs"
	queuePartitions       = 6
	queueWorkerCount      = 4
	roundsPerPowerCut     = 25
	queueProgressTimeout  = time.Minute
)

// queueScenario runs share consumers against nodes whose disks can lose unsynced writes.
type queueScenario struct {
	*cluster
	brokerAddrs string
	disks       []*faultyDisk
	workers     []*workerProcess // oldest first
	ledger      *jobLedger
	powerCuts   int
}

type workerProcess struct {
	*exec.Cmd
	reading sync.WaitGroup
}

func runQueueScenario(ctx context.Context, st *scenarioEnv) (result string, err error) {
	c, addrs, err := st.newKafkaCluster("--election-timeout", "300ms")
	if err != nil {
		return "", err
	}

	s := &queueScenario{cluster: c, brokerAddrs: strings.Join(addrs, ","), ledger: newJobLedger()}
	defer func() { err = errors.Join(err, s.tearDown()) }()

	if err := s.setUp(ctx, st.binDir); err != nil {
		return "", err
	}

	rounds := (st.faultCount + 1) / 2
	jobs, err := s.produceDuringFaults(ctx, rounds)
	if err != nil {
		return "", err
	}

	err = errors.Join(s.killWorkers(len(s.workers)), c.UnexpectedExitError(), s.ledger.verify(jobs))
	return fmt.Sprintf("%d node kills, %d worker kills and %d power cuts; of %d jobs 0 lost, with %d repeated runs; "+
		"of %d confirmed accepts 0 undone", rounds, rounds, s.powerCuts, len(s.ledger.done),
		s.ledger.runs-len(s.ledger.done), len(s.ledger.confirmed)), err
}

func (s *queueScenario) setUp(ctx context.Context, binDir string) error {
	for id := 1; id <= 3; id++ {
		disk, err := newFaultyDisk(context.WithoutCancel(ctx), binDir, s.DataDir(id))
		if err != nil {
			return err
		}
		s.disks = append(s.disks, disk)
	}

	if err := s.start(ctx); err != nil {
		return err
	}

	for _, args := range [][]string{
		{"topic", "create", queueTopic, "--partitions", fmt.Sprint(queuePartitions), "--replicas", "3"},
		{"queue", "create", queueName, "--topic", queueTopic, "--attempts", "25", "--backoff", "100ms"},
	} {
		if _, err := s.runMrctl(ctx, args...); err != nil {
			return err
		}
	}
	return s.startMissingWorkers()
}

func (s *queueScenario) tearDown() error {
	err := errors.Join(s.killWorkers(len(s.workers)), s.Close())
	for _, disk := range s.disks {
		err = errors.Join(err, disk.close())
	}
	return err
}

func (s *queueScenario) startMissingWorkers() error {
	for len(s.workers) < queueWorkerCount {
		w := &workerProcess{Cmd: exec.Command(os.Args[0])}
		w.Env = append(os.Environ(), workerProcessEnvVar+"="+s.brokerAddrs)
		w.Stderr = os.Stderr

		out, err := w.StdoutPipe()
		if err != nil {
			return err
		}
		if err := w.Start(); err != nil {
			return fmt.Errorf("start a worker: %w", err)
		}

		w.reading.Go(func() { s.ledger.readEvents(out) })
		s.workers = append(s.workers, w)
	}
	return nil
}

// killWorkers sends SIGKILL to the n oldest workers, and reads the rest of their output.
func (s *queueScenario) killWorkers(n int) (err error) {
	for _, w := range s.workers[:n] {
		err = errors.Join(err, w.Process.Kill())
		w.reading.Wait()

		exit := w.Wait()
		if w.ProcessState.Exited() {
			err = errors.Join(err, fmt.Errorf("a worker exited before it was killed: %w", exit))
		}
	}

	s.workers = s.workers[n:]
	return err
}

// produceDuringFaults returns the number of jobs in each partition, once the queue is empty.
func (s *queueScenario) produceDuringFaults(ctx context.Context, rounds int) ([]int64, error) {
	cl, err := newFastRetryClient(s.brokerAddrs, kgo.DefaultProduceTopic(queueTopic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return nil, err
	}
	defer cl.Close()

	producer := &offsetAsValueProducer{cl: cl, producedByPartition: make([]int64, queuePartitions)}
	producing, stop := context.WithCancel(ctx)
	defer stop()

	var done sync.WaitGroup
	done.Go(func() { producer.run(producing) })
	for round := range rounds {
		if err := s.injectFaults(ctx, round); err != nil {
			return nil, fmt.Errorf("round %d: %w", round, err)
		}
	}

	stop()
	done.Wait()
	if err := errors.Join(cl.Flush(ctx), producer.err(), s.waitHealthy(ctx)); err != nil {
		return nil, err
	}
	return producer.producedByPartition, s.waitForEmptyQueue(ctx, producer.ackedRecords.Load())
}

// injectFaults kills a partition's leader and a worker. In some rounds, it then cuts the power.
func (s *queueScenario) injectFaults(ctx context.Context, round int) error {
	if err := s.waitForAccepts(ctx); err != nil {
		return err
	}

	var node int
	err := waitUntil(ctx, "a partition has a leader", func() (found bool, err error) {
		node, _, err = s.Leader(ctx, queueTopic, rand.IntN(queuePartitions))
		return node != 0, err
	})
	if err != nil {
		return err
	}

	logProgress("round %d: killing node %d and a worker", round, node)
	_, err = s.Kill(node)
	err = errors.Join(err, s.killWorkers(1), s.startMissingWorkers(), s.Start(node))
	if err != nil || round%roundsPerPowerCut != 0 {
		return err
	}

	if err := s.waitForAccepts(ctx); err != nil {
		return err
	}

	logProgress("round %d: cutting the power of all nodes", round)
	s.powerCuts++
	err = s.KillAll()
	for _, disk := range s.disks {
		err = errors.Join(err, disk.sendCommand("cut"))
	}
	return errors.Join(err, s.StartAll())
}

// waitForAccepts waits for two confirmations in each partition, because the first can be from
// before the last fault.
func (s *queueScenario) waitForAccepts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, queueProgressTimeout)
	defer cancel()

	for range 2 {
		s.ledger.resetProgress()
		err := waitUntil(ctx, "every partition confirms an accept", s.ledger.hasProgressInAllPartitions)
		if err := errors.Join(err, s.UnexpectedExitError()); err != nil {
			return err
		}
	}
	return nil
}

// waitForEmptyQueue uses a new client. An older one can hold a connection to a killed node, and franz-go
// does not retry the coordinator lookup of this request.
func (s *queueScenario) waitForEmptyQueue(ctx context.Context, jobs int64) error {
	cl, err := newFastRetryClient(s.brokerAddrs)
	if err != nil {
		return err
	}
	defer cl.Close()

	return waitUntil(ctx, "the queue is empty", func() (bool, error) {
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: queueName}}
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return false, fmt.Errorf("describe the queue's offsets: %w", err)
		}

		var finished int64
		for _, g := range resp.Groups {
			for _, t := range g.Topics {
				for _, p := range t.Partitions {
					finished += p.StartOffset
				}
			}
		}
		return finished == jobs, nil
	})
}
