package main

import (
	"context"
	"io"
	"net"
	"sync"
)

// proxy forwards TCP connections to a node, unless it is blocked.
type proxy struct {
	listener   net.Listener
	target     string
	goroutines sync.WaitGroup

	mu sync.Mutex
	// unblockedCtx is canceled when the proxy is blocked, which ends the forwarded connections.
	unblockedCtx     context.Context
	closeConnections context.CancelFunc
}

func startProxy(target string) (*proxy, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}

	p := &proxy{listener: l, target: target}
	p.unblock()
	p.goroutines.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			p.goroutines.Go(func() { p.forward(c) })
		}
	})
	return p, nil
}

func (p *proxy) addr() string { return p.listener.Addr().String() }

// block closes all connections. Until unblock is called, the proxy also closes every new
// connection.
func (p *proxy) block() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closeConnections()
}

func (p *proxy) unblock() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unblockedCtx, p.closeConnections = context.WithCancel(context.Background())
}

// forward connects in to the proxy's target, and copies data in both directions until either side
// closes. It ignores errors, because they only mean that the connection has ended.
func (p *proxy) forward(in net.Conn) {
	defer in.Close()
	p.mu.Lock()
	ctx, cancel := context.WithCancel(p.unblockedCtx)
	p.mu.Unlock()
	defer cancel()

	out, err := new(net.Dialer).DialContext(ctx, "tcp", p.target)
	if err != nil {
		return
	}
	defer out.Close()

	p.goroutines.Go(func() {
		_, _ = io.Copy(in, out)
		cancel()
	})
	p.goroutines.Go(func() {
		_, _ = io.Copy(out, in)
		cancel()
	})
	<-ctx.Done()
}

// close ends all connections and waits for the goroutines. The receiver may be nil.
func (p *proxy) close() error {
	if p == nil {
		return nil
	}
	err := p.listener.Close()
	p.block()
	p.goroutines.Wait()
	return err
}
