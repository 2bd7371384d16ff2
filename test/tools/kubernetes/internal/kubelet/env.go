package kubelet

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/multiraftd/multiraftd/test/tools/kubernetes/internal/network"
)

// environment holds the variables of a container's specification, and those for the API server.
type environment map[string]string

var reference = regexp.MustCompile(`\$\$|\$\([^)]*\)`)

// expand replaces $(NAME) with a variable's value and $$ with $. It keeps an unknown $(NAME).
func (e environment) expand(text string) string {
	return reference.ReplaceAllStringFunc(text, func(match string) string {
		if match == "$$" {
			return "$"
		}
		if value, ok := e[match[2:len(match)-1]]; ok {
			return value
		}
		return match
	})
}

// list returns the variables of a process. They include the image's, which expand does not see.
func (e environment) list() []string {
	list := []string{"TMPDIR=" + imageDataDir, "HOME=/"}
	for name, value := range e {
		list = append(list, name+"="+value)
	}
	return list
}

func (c *container) environment() (environment, error) {
	w := c.worker
	env := environment{"KUBERNETES_SERVICE_HOST": network.APIServiceIP, "KUBERNETES_SERVICE_PORT": "443"}

	for _, from := range c.spec.EnvFrom {
		var data map[string][]byte
		var err error
		if from.SecretRef != nil {
			data, err = w.secret(from.SecretRef.Name, from.SecretRef.Optional)
		} else {
			data, err = w.configMap(from.ConfigMapRef.Name, from.ConfigMapRef.Optional)
		}
		if err != nil {
			return nil, err
		}
		for key, value := range data {
			env[from.Prefix+key] = string(value)
		}
	}

	for _, variable := range c.spec.Env {
		if variable.ValueFrom == nil {
			env[variable.Name] = env.expand(variable.Value)
		} else if err := w.setFromSource(env, variable.Name, variable.ValueFrom); err != nil {
			return nil, err
		}
	}

	env["HOSTNAME"] = cmp.Or(env["HOSTNAME"], w.hostname())
	return env, nil
}

func (w *podWorker) setFromSource(env environment, name string, from *corev1.EnvVarSource) error {
	var data map[string][]byte
	var key string
	var optional *bool
	var err error
	switch {
	case from.FieldRef != nil:
		env[name], err = w.field(from.FieldRef.FieldPath)
		return err
	case from.SecretKeyRef != nil:
		key, optional = from.SecretKeyRef.Key, from.SecretKeyRef.Optional
		data, err = w.secret(from.SecretKeyRef.Name, optional)
	case from.ConfigMapKeyRef != nil:
		key, optional = from.ConfigMapKeyRef.Key, from.ConfigMapKeyRef.Optional
		data, err = w.configMap(from.ConfigMapKeyRef.Name, optional)
	default:
		err = fmt.Errorf("the simulated kubelet does not support the source of variable %s", name)
	}
	if err != nil {
		return err
	}

	value, ok := data[key]
	if ok {
		env[name] = string(value)
	} else if !isTrue(optional) {
		return fmt.Errorf("couldn't find key %s for variable %s", key, name)
	}
	return nil
}

// field returns a value of the downward API.
func (w *podWorker) field(path string) (string, error) {
	pod := w.latest.Load()
	for prefix, values := range map[string]map[string]string{
		"metadata.labels":      pod.Labels,
		"metadata.annotations": pod.Annotations,
	} {
		if key, ok := strings.CutPrefix(path, prefix+"['"); ok {
			return values[strings.TrimSuffix(key, "']")], nil
		}
		if path == prefix {
			return formatMap(values), nil
		}
	}

	switch path {
	case "metadata.name":
		return pod.Name, nil
	case "metadata.namespace":
		return pod.Namespace, nil
	case "metadata.uid":
		return string(pod.UID), nil
	case "spec.nodeName":
		return pod.Spec.NodeName, nil
	case "spec.serviceAccountName":
		return pod.Spec.ServiceAccountName, nil
	case "status.hostIP", "status.hostIPs":
		return w.hostIP, nil
	case "status.podIP", "status.podIPs":
		return w.podIP, nil
	}
	return "", fmt.Errorf("the simulated kubelet does not support the field %s", path)
}

func formatMap(values map[string]string) string {
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(values)) {
		lines = append(lines, fmt.Sprintf("%s=%q", key, values[key]))
	}
	return strings.Join(lines, "\n")
}

func (w *podWorker) secret(name string, optional *bool) (map[string][]byte, error) {
	secret, ok := w.kubelet.api.Secrets.Get(w.pod.Namespace, name)
	if !ok {
		return nil, notFound("secret", name, optional)
	}
	return secret.Data, nil
}

func (w *podWorker) configMap(name string, optional *bool) (map[string][]byte, error) {
	configMap, ok := w.kubelet.api.ConfigMaps.Get(w.pod.Namespace, name)
	if !ok {
		return nil, notFound("configmap", name, optional)
	}

	data := map[string][]byte{}
	maps.Copy(data, configMap.BinaryData)
	for key, value := range configMap.Data {
		data[key] = []byte(value)
	}
	return data, nil
}

// notFound returns the error for a missing object, or nil if the object is optional.
func notFound(kind, name string, optional *bool) error {
	if isTrue(optional) {
		return nil
	}
	return fmt.Errorf("%s %q not found", kind, name)
}

func isTrue(flag *bool) bool {
	return flag != nil && *flag
}
