package browser

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// chromiumFlags run Chromium headless and disable its background network traffic.
var chromiumFlags = []string{
	"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
	"--disable-component-update",
	"--disable-sync", "--disable-extensions", "--hide-scrollbars", "--remote-debugging-pipe",
}

// Browser is a Chromium process with one tab. It is not safe for concurrent use.
type Browser struct {
	cmd         *exec.Cmd
	profileDir  string
	requestPipe *os.File
	sessionID   string
	lastCallID  int

	mu               sync.Mutex
	pendingCalls     map[int]chan devToolsMessage
	onEvent          func(method string, params json.RawMessage)
	outputPipeClosed chan struct{} // closed when the browser closes its output pipe
}

type devToolsMessage struct {
	ID     int             `json:"id"`
	Method string          `json:"method"`
	Params json.RawMessage `json:"params"`
	Result json.RawMessage `json:"result"`
	Error  *struct {
		Message string `json:"message"`
	} `json:"error"`
}

// Start starts the Chromium on the PATH. onEvent receives DevTools events, such as
// "Log.entryAdded", and must not call the Browser. The caller must call Close.
func Start(onEvent func(method string, params json.RawMessage)) (*Browser, error) {
	path, err := exec.LookPath("chromium")
	if err != nil {
		return nil, err
	}

	b := &Browser{pendingCalls: map[int]chan devToolsMessage{}, onEvent: onEvent, outputPipeClosed: make(chan struct{})}
	b.profileDir, err = os.MkdirTemp("", "browser-")
	if err != nil {
		return nil, err
	}

	args := append([]string{"--user-data-dir=" + b.profileDir}, chromiumFlags...)
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // Chromium does not start as root without this
	}
	if err := b.launch(exec.Command(path, append(args, "about:blank")...)); err != nil {
		return nil, errors.Join(err, os.RemoveAll(b.profileDir))
	}
	if err := b.attachToTab(); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// launch starts the browser with two pipes. The browser reads requests from file descriptor 3 and
// writes responses to file descriptor 4.
func (b *Browser) launch(cmd *exec.Cmd) error {
	asked, to, err := os.Pipe()
	if err != nil {
		return err
	}

	from, answers, err := os.Pipe()
	if err != nil {
		return errors.Join(err, asked.Close(), to.Close())
	}

	cmd.ExtraFiles = []*os.File{asked, answers}
	// Setting Stderr makes exec create a pipe, which Chromium's child processes inherit. cmd.Wait
	// waits until that pipe is closed, and so until the children have exited. They then no longer
	// write to the profile directory.
	cmd.Stderr = io.Discard
	cmd.WaitDelay = callTimeout
	b.cmd = cmd
	b.requestPipe = to
	err = errors.Join(cmd.Start(), asked.Close(), answers.Close())
	go b.readMessages(from)
	return err
}

func (b *Browser) readMessages(from io.ReadCloser) {
	defer close(b.outputPipeClosed)
	defer from.Close() // A Close error does not matter for a read-only pipe.

	for r := bufio.NewReader(from); ; {
		line, err := r.ReadBytes(0)
		if err != nil {
			return
		}

		var m devToolsMessage
		if json.Unmarshal(line[:len(line)-1], &m) != nil {
			continue // not a protocol message
		}

		b.mu.Lock()
		answer := b.pendingCalls[m.ID]
		delete(b.pendingCalls, m.ID)
		b.mu.Unlock()

		switch {
		case answer != nil:
			answer <- m
		case m.Method != "":
			b.onEvent(m.Method, m.Params)
		}
	}
}

const callTimeout = 30 * time.Second

// CallDevTools calls a method of the DevTools protocol and decodes its result.
func (b *Browser) CallDevTools(method string, params, result any) error {
	b.lastCallID++
	answer := make(chan devToolsMessage, 1)
	b.mu.Lock()
	b.pendingCalls[b.lastCallID] = answer
	b.mu.Unlock()

	data, err := json.Marshal(struct {
		ID      int    `json:"id"`
		Session string `json:"sessionId,omitempty"`
		Method  string `json:"method"`
		Params  any    `json:"params,omitempty"`
	}{b.lastCallID, b.sessionID, method, params})
	if err != nil {
		return err
	}
	if _, err := b.requestPipe.Write(append(data, 0)); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()

	select {
	case m := <-answer:
		if m.Error != nil {
			return fmt.Errorf("%s: %s", method, m.Error.Message)
		}
		if result == nil {
			return nil
		}
		return json.Unmarshal(m.Result, result)
	case <-b.outputPipeClosed:
		return fmt.Errorf("%s: the browser has ended", method)
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", method, ctx.Err())
	}
}

func (b *Browser) attachToTab() error {
	var target struct {
		TargetID string `json:"targetId"`
	}
	if err := b.CallDevTools("Target.createTarget", map[string]any{"url": "about:blank"}, &target); err != nil {
		return err
	}

	var attached struct {
		SessionID string `json:"sessionId"`
	}
	if err := b.CallDevTools("Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true},
		&attached); err != nil {
		return err
	}

	b.sessionID = attached.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log", "Network"} {
		if err := b.CallDevTools(domain+".enable", nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// Close kills the browser and removes its profile directory.
func (b *Browser) Close() error {
	kill := b.cmd.Process.Kill()
	_ = b.cmd.Wait() // Wait only returns "signal: killed".
	<-b.outputPipeClosed
	return errors.Join(kill, b.requestPipe.Close(), os.RemoveAll(b.profileDir))
}
