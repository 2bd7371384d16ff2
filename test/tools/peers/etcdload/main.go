package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
	"github.com/multiraftd/multiraftd/test/tools/peers/driver"
)

// busyRetryDelay is the delay before retrying a call that failed with ErrTooManyRequests.
const busyRetryDelay = 10 * time.Millisecond

func main() { driver.Main(openCluster) }

type cluster struct {
	options driver.Options
	conns   []*clientv3.Client
}

// openCluster waits until every server accepts a write, which shows that all have joined.
func openCluster(ctx context.Context, o driver.Options) (driver.System, error) {
	c := &cluster{options: o}
	for _, addr := range o.Addrs {
		conn, err := c.connect(addr)
		if err != nil {
			return nil, err
		}

		if err := driver.RetryUntilSuccess(ctx, func() error {
			_, err := conn.Put(ctx, "ready", addr)
			return err
		}); err != nil {
			return nil, fmt.Errorf("server %s: %w", addr, err)
		}
	}
	return c, nil
}

func (c *cluster) connect(addrs ...string) (*clientv3.Client, error) {
	conn, err := clientv3.New(clientv3.Config{Endpoints: addrs, DialTimeout: c.options.Timeout, Logger: zap.NewNop()})
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", strings.Join(addrs, ","), err)
	}
	c.conns = append(c.conns, conn)
	return conn, nil
}

// Producer implements driver.System.
func (c *cluster) Producer(_ context.Context, client int, generator *load.Generator) (load.Producer, error) {
	conn, err := c.connect(c.options.Addrs...)
	if err != nil {
		return nil, err
	}
	return driver.NewWorkerPoolProducer(c.options.InFlightPerClient(), generator, c.options.Timeout,
		func(partition int, sequence uint64, value []byte) error {
			return c.put(conn, fmt.Sprintf("p%02d/%04x/%012x", partition, client, sequence), string(value))
		}), nil
}

// put writes one key and returns when etcd has applied it. etcd rejects requests while 5,000
// committed entries wait to be applied. That is normal backpressure, so put retries.
func (c *cluster) put(conn *clientv3.Client, key, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), c.options.Timeout)
	defer cancel()

	for {
		_, err := conn.Put(ctx, key, value)
		if !errors.Is(err, rpctypes.ErrTooManyRequests) {
			return err
		}
		time.Sleep(busyRetryDelay)
	}
}

// Close implements driver.System.
func (c *cluster) Close() error {
	var errs []error
	for _, conn := range c.conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}
