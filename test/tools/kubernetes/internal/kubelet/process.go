package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilexec "k8s.io/utils/exec"
)

// These are the settings of the image in deploy/docker/Dockerfile.
const (
	imageUser       = 65532
	imageEntrypoint = "/multiraftd"
	imageCommand    = "help"
	imageDataDir    = "/data"
)

// process is one run of a container.
type process struct {
	container *container
	id        string
	root      string
	logFile   string
	args      []string
	env       environment
	user      *syscall.Credential

	startedAt metav1.Time
	cmd       *exec.Cmd
	exited    latch
	exit      *corev1.ContainerStateTerminated // valid once exited is set
}

func newProcess(c *container, image string, attempt int) (*process, error) {
	w := c.worker
	env, err := c.environment()
	if err != nil {
		return nil, err
	}

	name := fmt.Sprintf("%s_%.8s_%s_%d", w.pod.Name, w.pod.UID, c.spec.Name, attempt)
	p := &process{
		container: c,
		id:        "simulated://" + name,
		root:      filepath.Join(w.dir, "roots", name),
		logFile:   filepath.Join(w.kubelet.LogDir(w.pod.Namespace), name+".log"),
		args:      commandLine(c.spec, env),
		env:       env,
		user:      credential(w.pod.Spec.SecurityContext, c.spec.SecurityContext),
		exited:    newLatch(),
	}

	if err := p.mountRoot(image); err != nil {
		return nil, errors.Join(err, p.unmountRoot())
	}
	return p, nil
}

func commandLine(spec corev1.Container, env environment) []string {
	args := slices.Concat(spec.Command, spec.Args)
	for i := range args {
		args[i] = env.expand(args[i])
	}

	switch {
	case len(args) == 0:
		return []string{imageEntrypoint, imageCommand}
	case len(spec.Command) == 0:
		return append([]string{imageEntrypoint}, args...)
	}
	return args
}

func credential(pod *corev1.PodSecurityContext, own *corev1.SecurityContext) *syscall.Credential {
	own = cmp.Or(own, &corev1.SecurityContext{})
	user := &syscall.Credential{
		Uid: uint32(*cmp.Or(own.RunAsUser, pod.RunAsUser, new(int64(imageUser)))),
		Gid: uint32(*cmp.Or(own.RunAsGroup, pod.RunAsGroup, new(int64(imageUser)))),
	}

	for _, group := range pod.SupplementalGroups {
		user.Groups = append(user.Groups, uint32(group))
	}
	if pod.FSGroup != nil {
		user.Groups = append(user.Groups, uint32(*pod.FSGroup))
	}
	return user
}

// command returns a command that runs in the container's root, with its user and variables.
func (p *process) command(args []string) *exec.Cmd {
	return &exec.Cmd{
		Path:        args[0],
		Args:        args,
		Env:         p.env.list(),
		Dir:         cmp.Or(p.container.spec.WorkingDir, "/"),
		SysProcAttr: &syscall.SysProcAttr{Chroot: p.root, Credential: p.user, Setsid: true},
	}
}

// start runs the process in the background. If it cannot start, it exits with a StartError.
func (p *process) start() {
	p.startedAt = metav1.Now()
	p.cmd = p.command(p.args)

	logged, err := p.startLogged()
	if err != nil {
		p.finish(128, "StartError", err.Error())
		return
	}

	go func() {
		code := waitForExit(p.cmd)
		if err := <-logged; err != nil {
			p.container.worker.logf("writing the log: %v", err)
		}

		reason := "Error"
		if code == 0 {
			reason = "Completed"
		}
		p.finish(code, reason, p.terminationMessage(code))
	}()
}

// startLogged starts the process with a pipe as its output, as a container runtime does. The
// channel receives a value once all output is in the log file.
func (p *process) startLogged() (<-chan error, error) {
	if err := os.MkdirAll(filepath.Dir(p.logFile), 0o755); err != nil {
		return nil, err
	}
	file, err := os.Create(p.logFile)
	if err != nil {
		return nil, err
	}
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	defer writer.Close()

	logged := make(chan error, 1)
	go func() {
		_, err := io.Copy(file, reader)
		logged <- errors.Join(err, file.Close(), reader.Close())
	}()

	// The process can open /dev/stdout only if it owns the pipe.
	if err := writer.Chown(int(p.user.Uid), -1); err != nil {
		return nil, err
	}
	p.cmd.Stdout = writer
	p.cmd.Stderr = writer
	return logged, p.container.worker.inSandbox(p.cmd.Start)
}

// waitForExit returns the exit code of cmd, or 128 plus the signal that ended it.
func waitForExit(cmd *exec.Cmd) int {
	// Wait fails for an exit code other than 0, or if the reader of the output has disconnected.
	_ = cmd.Wait()

	status := cmd.ProcessState.Sys().(syscall.WaitStatus)
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}

func (p *process) terminationMessage(code int) string {
	const bytesMax, linesMax = 2048, 80

	spec := p.container.spec
	message, err := os.ReadFile(filepath.Join(p.root, spec.TerminationMessagePath))
	fallBack := spec.TerminationMessagePolicy == corev1.TerminationMessageFallbackToLogsOnError
	if err == nil && len(message) == 0 && code != 0 && fallBack {
		message, err = os.ReadFile(p.logFile)
		message = Tail(message, linesMax)
	}
	if err != nil {
		return "Error on reading termination message: " + err.Error()
	}
	return string(message[max(0, len(message)-bytesMax):])
}

func (p *process) finish(code int, reason, message string) {
	if err := p.unmountRoot(); err != nil {
		p.container.worker.logf("%v", err)
	}

	p.exit = &corev1.ContainerStateTerminated{
		ExitCode:    int32(code),
		Reason:      reason,
		Message:     message,
		StartedAt:   p.startedAt,
		FinishedAt:  metav1.Now(),
		ContainerID: p.id,
	}
	p.exited.set()
}

func (p *process) signal(signal syscall.Signal) {
	if p.cmd.Process != nil {
		// Signal fails only if the process has already exited.
		_ = p.cmd.Process.Signal(signal)
	}
}

// exec runs another command in the container. It kills the command when ctx is done or the
// container exits. stdin may be nil.
func (p *process) exec(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) error {
	cmd := p.command(args)
	cmd.Stdout = stdout
	cmd.Stderr = stderr

	// With cmd.Stdin, Wait would block until the client closes its input.
	if stdin != nil {
		pipe, err := cmd.StdinPipe()
		if err != nil {
			return err
		}
		go func() {
			defer pipe.Close()
			// The command may exit without reading all of its input.
			_, _ = io.Copy(pipe, stdin)
		}()
	}

	if err := p.container.worker.inSandbox(cmd.Start); err != nil {
		return err
	}
	// Kill fails only if the command has already exited.
	kill := func() { _ = cmd.Process.Kill() }
	defer context.AfterFunc(ctx, kill)()
	defer context.AfterFunc(p.exited, kill)()

	code := waitForExit(cmd)
	if code != 0 {
		return utilexec.CodeExitError{Err: fmt.Errorf("%s exited with code %d", args[0], code), Code: code}
	}
	return nil
}
