package tcpproxy

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"

	"golang.org/x/net/http2/hpack"
)

// Config describes a Proxy.
type Config struct {
	Target string
	// Listener and Dial default to TCP on loopback.
	Listener net.Listener
	Dial     func(ctx context.Context, addr string) (net.Conn, error)
	// OnSnapshot, if set, is called once for each connection that carries a Raft snapshot. The result
	// sees, and may modify, each further chunk on its way to the target. It returns false to cut the
	// connection.
	OnSnapshot func() func(chunk []byte) bool
}

// snapshotPath is the gRPC method as it appears in a connection's first HTTP/2 request (RFC 7541).
var snapshotPath = hpack.AppendHuffmanString(nil, "/multiraft.raft.v1.RaftService/InstallSnapshot")

// Proxy is a running proxy.
type Proxy struct {
	config     Config
	goroutines sync.WaitGroup

	mu sync.Mutex
	// unblocked ends when the proxy is blocked, which ends the forwarded connections.
	unblocked context.Context
	block     context.CancelFunc
}

// Start starts a proxy. The caller must call Close.
func Start(config Config) (_ *Proxy, err error) {
	if config.Listener == nil {
		if config.Listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			return nil, err
		}
	}
	if config.Dial == nil {
		config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
	}

	p := &Proxy{config: config}
	p.Unblock()
	p.goroutines.Go(func() {
		for c, err := config.Listener.Accept(); err == nil; c, err = config.Listener.Accept() {
			p.goroutines.Go(func() { p.forward(c) })
		}
	})
	return p, nil
}

// Addr returns the address for clients.
func (p *Proxy) Addr() string { return p.config.Listener.Addr().String() }

// Block closes all connections. Until Unblock, the proxy also closes every new one.
func (p *Proxy) Block() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.block()
}

// Unblock undoes Block.
func (p *Proxy) Unblock() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.unblocked == nil || p.unblocked.Err() != nil {
		p.unblocked, p.block = context.WithCancel(context.Background())
	}
}

// forward ignores errors, because they only mean that the connection has ended.
func (p *Proxy) forward(in net.Conn) {
	defer in.Close()

	p.mu.Lock()
	ctx, cancel := context.WithCancel(p.unblocked)
	p.mu.Unlock()
	defer cancel()

	out, err := p.config.Dial(ctx, p.config.Target)
	if err != nil {
		return
	}
	defer out.Close()

	p.goroutines.Go(func() {
		_, _ = io.Copy(in, out)
		cancel()
	})
	p.goroutines.Go(func() {
		p.copyToTarget(out, in)
		cancel()
	})
	<-ctx.Done()
}

func (p *Proxy) copyToTarget(out io.Writer, in io.Reader) {
	var filter func([]byte) bool
	buffer := make([]byte, 64<<10)

	for {
		n, readErr := in.Read(buffer)
		if filter == nil && p.config.OnSnapshot != nil && bytes.Contains(buffer[:n], snapshotPath) {
			filter = p.config.OnSnapshot()
		}
		if filter != nil && !filter(buffer[:n]) {
			return
		}

		if _, err := out.Write(buffer[:n]); err != nil || readErr != nil {
			return
		}
	}
}

// Close ends all connections and waits for the goroutines. The receiver may be nil.
func (p *Proxy) Close() error {
	if p == nil {
		return nil
	}

	err := p.config.Listener.Close()
	p.Block()
	p.goroutines.Wait()
	return err
}
