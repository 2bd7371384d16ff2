// Package storage simulates a volume provisioner. Each volume is a tmpfs of the requested size, so
// a container sees the volume's capacity, and sees it grow.
package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/apiclient"
)

const (
	provisionerName = "test.example/tmpfs"
	volumesPath     = "/api/v1/persistentvolumes/"

	// localClass is the default class. Its volumes can be used only on one machine.
	localClass = "local"
	// networkClass has volumes that every machine can use.
	networkClass = "network"
)

// Provisioner creates, expands and deletes the volumes of the classes "local" and "network".
type Provisioner struct {
	api *apiclient.Client
	dir string
}

// Start creates the storage classes, and provisions their volumes under dir.
func Start(api *apiclient.Client, dir string) (*Provisioner, error) {
	for class, binding := range map[string]string{localClass: "WaitForFirstConsumer", networkClass: "Immediate"} {
		annotations := apiclient.Object{"storageclass.kubernetes.io/is-default-class": fmt.Sprint(class == localClass)}
		_, err := api.Create("/apis/storage.k8s.io/v1/storageclasses", apiclient.Object{
			"metadata":             apiclient.Object{"name": class, "annotations": annotations},
			"provisioner":          provisionerName,
			"volumeBindingMode":    binding,
			"allowVolumeExpansion": true,
		})
		if err != nil {
			return nil, err
		}
	}

	p := &Provisioner{api: api, dir: dir}
	return p, apiclient.Reconcile("provisioner", p.sync, api.Claims.Informer(), api.Volumes.Informer())
}

// Dir returns the directory that holds the files of a PersistentVolume.
func (p *Provisioner) Dir(volume string) string {
	return filepath.Join(p.dir, volume)
}

func (p *Provisioner) sync() error {
	var errs []error
	for _, claim := range p.api.Claims.List() {
		requested := claim.Spec.Resources.Requests.Storage()
		switch {
		case claim.DeletionTimestamp != nil:
		case claim.Spec.VolumeName == "":
			errs = append(errs, p.provision(claim))
		case claim.Status.Phase == corev1.ClaimBound && requested.Cmp(*claim.Status.Capacity.Storage()) > 0:
			errs = append(errs, p.expand(claim))
		}
	}

	for _, volume := range p.api.Volumes.List() {
		deletable := volume.Spec.PersistentVolumeReclaimPolicy == corev1.PersistentVolumeReclaimDelete
		if deletable && volume.Status.Phase == corev1.VolumeReleased && volume.DeletionTimestamp == nil {
			errs = append(errs, p.delete(volume))
		}
	}
	return errors.Join(errs...)
}

func (p *Provisioner) provision(claim *corev1.PersistentVolumeClaim) error {
	if claim.Annotations["volume.kubernetes.io/storage-provisioner"] != provisionerName {
		return nil
	}

	// The API requires a node affinity for a local source, so a network volume matches any machine.
	affinity := corev1.NodeSelectorRequirement{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpExists}
	if *claim.Spec.StorageClassName == localClass {
		machine := claim.Annotations["volume.kubernetes.io/selected-node"]
		if machine == "" {
			return nil
		}
		affinity.Operator = corev1.NodeSelectorOpIn
		affinity.Values = []string{machine}
	}
	term := corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{affinity}}

	volume := corev1.PersistentVolume{}
	volume.Name = "pvc-" + string(claim.UID)
	volume.Annotations = map[string]string{"pv.kubernetes.io/provisioned-by": provisionerName}
	volume.Spec = corev1.PersistentVolumeSpec{
		Capacity:         claim.Spec.Resources.Requests,
		AccessModes:      claim.Spec.AccessModes,
		StorageClassName: *claim.Spec.StorageClassName,
		ClaimRef:         &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
		NodeAffinity: &corev1.VolumeNodeAffinity{Required: &corev1.NodeSelector{
			NodeSelectorTerms: []corev1.NodeSelectorTerm{term},
		}},
		PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimDelete,
	}
	volume.Spec.Local = &corev1.LocalVolumeSource{Path: p.Dir(volume.Name)}

	if err := format(p.Dir(volume.Name), claim); err != nil {
		return fmt.Errorf("creating volume %s: %w", volume.Name, err)
	}
	_, err := p.api.Create(volumesPath, volume)
	if apierrors.IsAlreadyExists(err) {
		return nil
	}
	return err
}

// format creates an empty file system at dir, unless dir exists. Like a new ext4 file system, it
// belongs to root and contains lost+found.
func format(dir string, claim *corev1.PersistentVolumeClaim) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=755,"+sizeOption(claim)); err != nil {
		return err
	}
	return os.Mkdir(filepath.Join(dir, "lost+found"), 0o700)
}

func sizeOption(claim *corev1.PersistentVolumeClaim) string {
	return fmt.Sprintf("size=%d", claim.Spec.Resources.Requests.Storage().Value())
}

func (p *Provisioner) expand(claim *corev1.PersistentVolumeClaim) error {
	name := claim.Spec.VolumeName
	if err := unix.Mount("", p.Dir(name), "", unix.MS_REMOUNT, sizeOption(claim)); err != nil {
		return fmt.Errorf("expanding volume %s: %w", name, err)
	}

	capacity := apiclient.Object{"capacity": claim.Spec.Resources.Requests}
	if err := p.api.Patch(volumesPath+name, apiclient.Object{"spec": capacity}); err != nil {
		return err
	}
	path := apiclient.Path(claim.Namespace, "persistentvolumeclaims", claim.Name)
	return p.api.Patch(path+"/status", apiclient.Object{"status": capacity})
}

func (p *Provisioner) delete(volume *corev1.PersistentVolume) error {
	dir := p.Dir(volume.Name)
	if _, err := os.Stat(dir); err == nil {
		if err := errors.Join(unix.Unmount(dir, unix.MNT_DETACH), os.Remove(dir)); err != nil {
			return fmt.Errorf("deleting volume %s: %w", volume.Name, err)
		}
	}

	err := p.api.Delete(volumesPath+volume.Name, volume.UID)
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
