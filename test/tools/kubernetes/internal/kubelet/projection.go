package kubelet

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/apiclient"
)

// projection is a volume whose files come from API objects. It has the layout of a real kubelet's:
// each name is a symbolic link into "..data", which is a link that an update replaces atomically.
type projection struct {
	worker  *podWorker
	dir     string
	tokens  map[string][]byte // by path
	files   map[string]projectedFile
	version int
}

type projectedFile struct {
	content string
	mode    int32
}

func (p *projection) sync(source corev1.VolumeSource) error {
	projected, err := asProjected(source)
	if err != nil {
		return err
	}

	files := map[string]projectedFile{}
	for _, part := range projected.Sources {
		if err := p.collect(files, part, projected.DefaultMode); err != nil {
			return err
		}
	}

	if p.files != nil && maps.Equal(files, p.files) {
		return nil
	}
	return p.write(files)
}

// asProjected converts a ConfigMap, Secret or downward API volume to the equivalent projected one.
func asProjected(source corev1.VolumeSource) (*corev1.ProjectedVolumeSource, error) {
	var part corev1.VolumeProjection
	var mode *int32
	switch {
	case source.Projected != nil:
		return source.Projected, nil
	case source.ConfigMap != nil:
		mode = source.ConfigMap.DefaultMode
		part.ConfigMap = &corev1.ConfigMapProjection{Items: source.ConfigMap.Items, Optional: source.ConfigMap.Optional}
		part.ConfigMap.Name = source.ConfigMap.Name
	case source.Secret != nil:
		mode = source.Secret.DefaultMode
		part.Secret = &corev1.SecretProjection{Items: source.Secret.Items, Optional: source.Secret.Optional}
		part.Secret.Name = source.Secret.SecretName
	case source.DownwardAPI != nil:
		mode = source.DownwardAPI.DefaultMode
		part.DownwardAPI = &corev1.DownwardAPIProjection{Items: source.DownwardAPI.Items}
	default:
		return nil, errors.New("the simulated kubelet does not support this type of volume")
	}
	return &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{part}, DefaultMode: mode}, nil
}

// collect adds the files of one source to files.
func (p *projection) collect(files map[string]projectedFile, part corev1.VolumeProjection, mode *int32) error {
	w := p.worker
	switch {
	case part.ConfigMap != nil:
		data, err := w.configMap(part.ConfigMap.Name, part.ConfigMap.Optional)
		if err != nil {
			return err
		}
		return collectKeys(files, data, part.ConfigMap.Items, part.ConfigMap.Optional, mode)

	case part.Secret != nil:
		data, err := w.secret(part.Secret.Name, part.Secret.Optional)
		if err != nil {
			return err
		}
		return collectKeys(files, data, part.Secret.Items, part.Secret.Optional, mode)

	case part.ServiceAccountToken != nil:
		token, err := p.token(part.ServiceAccountToken)
		files[part.ServiceAccountToken.Path] = projectedFile{string(token), *mode}
		return err

	case part.DownwardAPI != nil:
		for _, item := range part.DownwardAPI.Items {
			if item.FieldRef == nil {
				return errors.New("the simulated kubelet does not support resourceFieldRef")
			}
			value, err := w.field(item.FieldRef.FieldPath)
			if err != nil {
				return err
			}
			files[item.Path] = projectedFile{value, *cmp.Or(item.Mode, mode)}
		}
		return nil
	}
	return errors.New("the simulated kubelet does not support this type of projection")
}

func collectKeys(
	files map[string]projectedFile, data map[string][]byte, items []corev1.KeyToPath, optional *bool, mode *int32,
) error {
	if len(items) == 0 {
		for key, value := range data {
			files[key] = projectedFile{string(value), *mode}
		}
	}

	for _, item := range items {
		value, ok := data[item.Key]
		if ok {
			files[item.Path] = projectedFile{string(value), *cmp.Or(item.Mode, mode)}
		} else if !isTrue(optional) {
			return fmt.Errorf("references non-existent key: %s", item.Key)
		}
	}
	return nil
}

// token returns a service account token that is bound to the pod. It is never renewed, because the
// shortest lifetime that the API server allows, ten minutes, is longer than a scenario.
func (p *projection) token(source *corev1.ServiceAccountTokenProjection) ([]byte, error) {
	if token := p.tokens[source.Path]; token != nil {
		return token, nil
	}

	pod := p.worker.pod
	request := authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{
		Audiences:         strings.Fields(source.Audience),
		ExpirationSeconds: source.ExpirationSeconds,
		BoundObjectRef: &authenticationv1.BoundObjectReference{
			APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID,
		},
	}}
	path := apiclient.Path(pod.Namespace, "serviceaccounts", pod.Spec.ServiceAccountName) + "/token"
	response, err := p.worker.kubelet.api.Create(path, request)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(response, &request); err != nil {
		return nil, err
	}

	p.tokens[source.Path] = []byte(request.Status.Token)
	return p.tokens[source.Path], nil
}

func (p *projection) write(files map[string]projectedFile) error {
	in := func(names ...string) string { return filepath.Join(p.dir, filepath.Join(names...)) }
	p.version++
	version := fmt.Sprintf("..%d", p.version)

	errs := []error{os.MkdirAll(in(version), 0o755)}
	for name, file := range files {
		errs = append(errs, p.writeFile(in(version, name), file))
	}
	errs = append(errs, os.Symlink(version, in("..next")), os.Rename(in("..next"), in("..data")))

	oldNames, newNames := topLevelNames(p.files), topLevelNames(files)
	for name := range newNames {
		if !oldNames[name] {
			errs = append(errs, os.Symlink(filepath.Join("..data", name), in(name)))
		}
	}
	for name := range oldNames {
		if !newNames[name] {
			errs = append(errs, os.Remove(in(name)))
		}
	}

	p.files = files
	return errors.Join(append(errs, os.RemoveAll(in(fmt.Sprintf("..%d", p.version-1))))...)
}

func (p *projection) writeFile(path string, file projectedFile) error {
	mode, group := fs.FileMode(file.mode), 0
	if fsGroup := p.worker.pod.Spec.SecurityContext.FSGroup; fsGroup != nil {
		mode, group = mode|0o440, int(*fsGroup)
	}

	return errors.Join(
		os.MkdirAll(filepath.Dir(path), 0o755),
		os.WriteFile(path, []byte(file.content), mode),
		os.Chown(path, 0, group),
	)
}

func topLevelNames(files map[string]projectedFile) map[string]bool {
	names := map[string]bool{}
	for path := range files {
		name, _, _ := strings.Cut(path, "/")
		names[name] = true
	}
	return names
}
