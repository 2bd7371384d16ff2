package kubelet

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strconv"
	"time"

	"k8s.io/cri-streaming/pkg/streaming/portforward"
	"k8s.io/cri-streaming/pkg/streaming/remotecommand"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/network"
)

const (
	serverPort = 10250

	streamIdleTimeout     = time.Hour
	streamCreationTimeout = 30 * time.Second
)

// startServer serves the requests that the API server forwards for kubectl logs, exec and
// port-forward. One server handles the addresses of all machines.
func (k *Kubelet) startServer() error {
	listener, err := net.Listen("tcp", fmt.Sprintf(":%d", serverPort))
	if err != nil {
		return fmt.Errorf("starting the kubelet's server: %w", err)
	}

	mux := http.NewServeMux()
	mux.Handle("/containerLogs/{namespace}/{pod}/{container}", k.podHandler(serveLogs))
	mux.Handle("/exec/{namespace}/{pod}/{container}", k.podHandler(serveExec))
	mux.Handle("/portForward/{namespace}/{pod}", k.podHandler(servePortForward))

	// By default, the API server does not verify a kubelet's certificate.
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: mux}}
	server.StartTLS()
	return nil
}

// podHandler passes a request to serve, which may return an error only before it has responded.
func (k *Kubelet) podHandler(serve func(*podWorker, http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(response http.ResponseWriter, request *http.Request) {
		w, err := k.findPod(request.PathValue("namespace"), request.PathValue("pod"))
		if err != nil {
			http.Error(response, err.Error(), http.StatusNotFound)
		} else if err := serve(w, response, request); err != nil {
			http.Error(response, err.Error(), http.StatusBadRequest)
		}
	}
}

// findProcess returns the last process of a container, or the one before it.
func (w *podWorker) findProcess(name string, previous bool) (*process, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, c := range w.containers {
		if c.spec.Name != name {
			continue
		}

		// While a container waits for its restart, its last process is also the previous one.
		i := len(c.attempts) - 1
		if previous && c.status.State.Waiting == nil {
			i--
		}
		switch {
		case i >= 0:
			return c.attempts[i], nil
		case previous:
			return nil, fmt.Errorf("previous terminated container %q in pod %q not found", name, w.pod.Name)
		}
		reason := c.status.State.Waiting.Reason
		return nil, fmt.Errorf("container %q in pod %q is waiting to start: %s", name, w.pod.Name, reason)
	}
	return nil, fmt.Errorf("container %q not found in pod %q", name, w.pod.Name)
}

func serveLogs(w *podWorker, response http.ResponseWriter, request *http.Request) error {
	query := request.URL.Query()
	if query.Has("sinceSeconds") || query.Has("sinceTime") || query.Has("timestamps") || query.Has("limitBytes") {
		return errors.New("the simulated kubelet does not support --since, --timestamps or --limit-bytes")
	}

	p, err := w.findProcess(request.PathValue("container"), query.Get("previous") == "true")
	if err != nil {
		return err
	}
	file, err := os.Open(p.logFile)
	if err != nil {
		return err
	}
	defer file.Close()

	text, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	if lines, err := strconv.Atoi(query.Get("tailLines")); err == nil {
		text = Tail(text, lines)
	}

	// A failed write means that the client has disconnected.
	_, err = response.Write(text)
	for follow := query.Get("follow") == "true"; follow && err == nil; {
		response.(http.Flusher).Flush()
		follow = sleep(p.exited, 100*time.Millisecond) && request.Context().Err() == nil
		_, err = io.Copy(response, file)
	}
	return nil
}

// Tail returns the last n lines of text.
func Tail(text []byte, n int) []byte {
	var lines [][]byte
	for line := range bytes.Lines(text) {
		lines = append(lines, line)
	}
	return bytes.Join(lines[max(0, len(lines)-n):], nil)
}

func serveExec(w *podWorker, response http.ResponseWriter, request *http.Request) error {
	options, err := remotecommand.NewOptions(request)
	if err != nil {
		return err
	}
	if options.TTY {
		return errors.New("the simulated kubelet does not support terminals")
	}

	name := request.PathValue("container")
	p, err := w.findProcess(name, false)
	if err != nil {
		return err
	}
	if p.exited.isSet() {
		return fmt.Errorf("container not found (%q)", name)
	}

	remotecommand.ServeExec(response, request, p, w.pod.Name, string(w.pod.UID), name, request.URL.Query()["command"],
		options, streamIdleTimeout, streamCreationTimeout, remotecommand.SupportedStreamingProtocols)
	return nil
}

// ExecInContainer implements remotecommand.Executor.
func (p *process) ExecInContainer(
	ctx context.Context, _, _, _ string, args []string, stdin io.Reader, stdout, stderr io.WriteCloser,
	_ bool, _ <-chan remotecommand.TerminalSize, _ time.Duration,
) error {
	return p.exec(ctx, args, stdin, stdout, stderr)
}

func servePortForward(w *podWorker, response http.ResponseWriter, request *http.Request) error {
	options, err := portforward.NewV4Options(request)
	if err != nil {
		return err
	}

	portforward.ServePortForward(response, request, w, w.pod.Name, string(w.pod.UID), options,
		streamIdleTimeout, streamCreationTimeout, portforward.SupportedProtocols)
	return nil
}

// PortForward implements portforward.PortForwarder. It connects to the pod's loopback address.
func (w *podWorker) PortForward(_ context.Context, _, _ string, port int32, stream io.ReadWriteCloser) error {
	defer stream.Close()

	var conn *net.TCPConn
	err := w.inSandbox(func() (err error) {
		conn, err = net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(port)})
		return err
	})
	if err != nil {
		return err
	}

	network.Splice(stream, conn)
	return nil
}
