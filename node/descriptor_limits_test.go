package node

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
)

func TestDescriptorLimitsLeaveFilesForStore(t *testing.T) {
	for _, files := range []uint64{256, 1024, 4096, 65536, 1 << 30} {
		l := descriptorLimitsFor(files)
		if l.kafka < files/3 || l.kafka >= l.client || l.client >= l.http || l.http >= l.peer {
			t.Errorf("descriptorLimitsFor(%d) = %+v, want ascending limits from a third of the files", files, l)
		}

		isHTTPCramped := l.http-l.client <= uint64(httpConnectionLimit(files))
		if files >= 1024 && (files-l.peer < storeDescriptorsMin || isHTTPCramped) {
			t.Errorf("descriptorLimitsFor(%d) = %+v, want room for the store and for all HTTP connections", files, l)
		}
	}

	if l := descriptorLimitsFor(0); l != (descriptorLimits{}) {
		t.Errorf("descriptorLimitsFor(unknown) = %+v, want no limits", l)
	}
}

func TestListenerClosesConnectionsAtDescriptorLimit(t *testing.T) {
	for limit, wantRefused := range map[uint64]uint64{1: 1, 1 << 30: 0} {
		inner, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}

		n := &sharedNodeState{cfg: Config{Logger: slog.New(slog.DiscardHandler)}}
		l := n.limitDescriptors(inner, limit)
		served := make(chan error, 1)
		go func() {
			c, err := l.Accept()
			if err == nil {
				_, err = io.WriteString(c, "served")
				err = errors.Join(err, c.Close())
			}
			served <- err
		}()

		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}

		got, err := io.ReadAll(c)
		if err := errors.Join(err, c.Close(), l.Close()); err != nil {
			t.Fatal(err)
		}

		acceptErr, refused := <-served, n.counters.router.Shed.Connections.Load()
		if refused != wantRefused || (acceptErr == nil) != (wantRefused == 0) || (len(got) > 0) != (wantRefused == 0) {
			t.Errorf("limit %d: the client read %q, Accept = %v, %d refused, want %d",
				limit, got, acceptErr, refused, wantRefused)
		}
	}
}
