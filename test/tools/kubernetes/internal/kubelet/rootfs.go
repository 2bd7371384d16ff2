package kubelet

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/network"
)

// mountRoot builds the container's file system from the image, the system files and the volumes.
func (p *process) mountRoot(image string) error {
	if err := p.createRoot(image); err != nil {
		return err
	}

	// The root is a mount of its own, so that it can be read-only and one call unmounts everything.
	if err := bind(p.root, p.root); err != nil {
		return err
	}
	if err := p.mountSystemFiles(); err != nil {
		return err
	}

	// A mount must come after the mounts of its parent directories.
	spec := p.container.spec
	mounts := slices.SortedFunc(slices.Values(spec.VolumeMounts), func(a, b corev1.VolumeMount) int {
		return cmp.Compare(a.MountPath, b.MountPath)
	})
	var readOnly []string
	for _, mount := range mounts {
		subPath := cmp.Or(mount.SubPath, p.env.expand(mount.SubPathExpr))
		source, writable, err := p.container.worker.volumes.source(mount.Name, subPath)
		if err != nil {
			return err
		}

		target := filepath.Join(p.root, mount.MountPath)
		if err := bind(source, target); err != nil {
			return err
		}
		if mount.ReadOnly || !writable {
			readOnly = append(readOnly, target)
		}
	}

	if own := spec.SecurityContext; own != nil && own.ReadOnlyRootFilesystem != nil && *own.ReadOnlyRootFilesystem {
		readOnly = append(readOnly, p.root)
	}
	for _, target := range readOnly {
		if err := unix.Mount("", target, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""); err != nil {
			return fmt.Errorf("making %s read-only: %w", target, err)
		}
	}
	return nil
}

func (p *process) createRoot(image string) error {
	w := p.container.worker
	in := func(path string) string { return filepath.Join(p.root, path) }
	files, err := os.ReadDir(image)
	if err != nil {
		return err
	}

	var errs []error
	for _, dir := range []string{"/etc", "/dev", "/proc", imageDataDir} {
		errs = append(errs, os.MkdirAll(in(dir), 0o755))
	}
	for _, file := range files {
		errs = append(errs, os.Link(filepath.Join(image, file.Name()), in(file.Name())))
	}
	for fd, name := range []string{"/dev/stdin", "/dev/stdout", "/dev/stderr"} {
		errs = append(errs, os.Symlink(fmt.Sprintf("/proc/self/fd/%d", fd), in(name)))
	}

	names := w.hostname()
	if subdomain := w.pod.Spec.Subdomain; subdomain != "" {
		names = fmt.Sprintf("%s.%s.%s.svc.cluster.local %[1]s", names, subdomain, w.pod.Namespace)
	}
	return errors.Join(append(errs,
		os.Chown(in(imageDataDir), imageUser, imageUser),
		os.WriteFile(in("/etc/hosts"), fmt.Appendf(nil, "127.0.0.1 localhost\n%s %s\n", w.podIP, names), 0o644),
		os.WriteFile(in("/etc/resolv.conf"), network.ResolvConf(w.pod.Namespace), 0o644),
	)...)
}

func (p *process) mountSystemFiles() error {
	message := p.root + ".termination-log"
	errs := []error{
		os.WriteFile(message, nil, 0o644),
		os.Chmod(message, 0o666),
		bind(message, filepath.Join(p.root, p.container.spec.TerminationMessagePath)),
	}

	for _, path := range []string{"/proc", "/dev/null", "/dev/zero", "/dev/urandom"} {
		errs = append(errs, bind(path, filepath.Join(p.root, path)))
	}
	return errors.Join(errs...)
}

// bind mounts a file or a directory at target, which it creates if necessary.
func bind(source, target string) error {
	info, err := os.Stat(source)
	if err != nil {
		return err
	}

	if info.IsDir() {
		err = os.MkdirAll(target, 0o755)
	} else if _, missing := os.Stat(target); missing != nil {
		err = errors.Join(os.MkdirAll(filepath.Dir(target), 0o755), os.WriteFile(target, nil, 0o644))
	}
	if err != nil {
		return err
	}

	if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mounting %s at %s: %w", source, target, err)
	}
	return nil
}

func (p *process) unmountRoot() error {
	// EINVAL means that mountRoot failed before its first mount.
	err := unix.Unmount(p.root, unix.MNT_DETACH)
	if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("unmounting %s: %w", p.root, err)
	}
	return os.RemoveAll(p.root)
}
