package kubelet

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	corev1 "k8s.io/api/core/v1"
)

// podVolumes holds the directories of a pod's volumes.
type podVolumes struct {
	worker *podWorker

	mu          sync.Mutex
	writable    map[string]string // directories of emptyDir volumes and claims, by volume name
	projections map[string]*projection
}

// sync creates the missing volumes, and updates the files that come from API objects.
func (v *podVolumes) sync() error {
	v.mu.Lock()
	defer v.mu.Unlock()

	if v.writable == nil {
		v.writable = map[string]string{}
		v.projections = map[string]*projection{}
	}
	for _, volume := range v.worker.pod.Spec.Volumes {
		if err := v.syncVolume(volume); err != nil {
			return fmt.Errorf("MountVolume.SetUp failed for volume %q : %w", volume.Name, err)
		}
	}
	return nil
}

func (v *podVolumes) syncVolume(volume corev1.Volume) error {
	if v.writable[volume.Name] != "" {
		return nil
	}

	w := v.worker
	dir := filepath.Join(w.dir, "volumes", volume.Name)
	switch {
	case volume.EmptyDir != nil:
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o777)); err != nil {
			return err
		}

	case volume.PersistentVolumeClaim != nil:
		name := volume.PersistentVolumeClaim.ClaimName
		claim, ok := w.kubelet.api.Claims.Get(w.pod.Namespace, name)
		if !ok || claim.Status.Phase != corev1.ClaimBound {
			return fmt.Errorf("claim %q is not bound", name)
		}
		dir = w.kubelet.storage.Dir(claim.Spec.VolumeName)

	default:
		if v.projections[volume.Name] == nil {
			v.projections[volume.Name] = &projection{worker: w, dir: dir, tokens: map[string][]byte{}}
		}
		return v.projections[volume.Name].sync(volume.VolumeSource)
	}

	if err := applyFSGroup(dir, w.pod.Spec.SecurityContext); err != nil {
		return err
	}
	v.writable[volume.Name] = dir
	return nil
}

// source returns the path to mount for a volume, and whether a container may write to it.
func (v *podVolumes) source(name, subPath string) (string, bool, error) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if p := v.projections[name]; p != nil {
		return filepath.Join(p.dir, subPath), false, nil
	}

	writable := true
	for _, volume := range v.worker.pod.Spec.Volumes {
		if volume.Name == name && volume.PersistentVolumeClaim != nil {
			writable = !volume.PersistentVolumeClaim.ReadOnly
		}
	}

	path := filepath.Join(v.writable[name], subPath)
	if _, err := os.Stat(path); err == nil {
		return path, writable, nil
	}

	// A missing subPath becomes a directory with the mode of the volume's root.
	root, err := os.Stat(v.writable[name])
	if err != nil {
		return "", false, err
	}
	return path, writable, errors.Join(os.MkdirAll(path, 0o755), os.Chmod(path, root.Mode()))
}

// applyFSGroup gives the pod's fsGroup write access to all files under dir.
func applyFSGroup(dir string, security *corev1.PodSecurityContext) error {
	if security.FSGroup == nil {
		return nil
	}
	group := int(*security.FSGroup)

	root, err := os.Stat(dir)
	if err != nil {
		return err
	}
	policy := security.FSGroupChangePolicy
	rootMatches := int(root.Sys().(*syscall.Stat_t).Gid) == group && root.Mode()&fs.ModeSetgid != 0
	if rootMatches && policy != nil && *policy == corev1.FSGroupChangeOnRootMismatch {
		return nil
	}

	return filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode()&fs.ModeSymlink != 0 {
			return err
		}

		mode := info.Mode() | 0o660
		if info.IsDir() {
			mode |= fs.ModeSetgid | 0o110
		}
		return errors.Join(os.Chown(path, -1, group), os.Chmod(path, mode))
	})
}
