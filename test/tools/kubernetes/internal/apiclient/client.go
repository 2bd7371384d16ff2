// Package apiclient is a small client for the Kubernetes API server. It replaces client-go's
// generated clients, which import every API group and take minutes to compile.
package apiclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

// Object is a Kubernetes object or patch that is written as nested maps.
type Object = map[string]any

// Client sends requests to the API server, and caches the objects that the simulated parts watch.
type Client struct {
	Pods       *Cache[*corev1.Pod]
	Services   *Cache[*corev1.Service]
	Slices     *Cache[*discoveryv1.EndpointSlice]
	Claims     *Cache[*corev1.PersistentVolumeClaim]
	Volumes    *Cache[*corev1.PersistentVolume]
	Secrets    *Cache[*corev1.Secret]
	ConfigMaps *Cache[*corev1.ConfigMap]

	core *rest.RESTClient
}

// New returns a client whose caches are updated until the process exits.
func New(url, caFile, token string) (*Client, error) {
	scheme := runtime.NewScheme()
	err := errors.Join(corev1.AddToScheme(scheme), discoveryv1.AddToScheme(scheme))
	if err != nil {
		return nil, err
	}

	clientFor := func(apiPath string, version schema.GroupVersion) (*rest.RESTClient, error) {
		config := &rest.Config{Host: url, APIPath: apiPath, BearerToken: token, QPS: -1}
		config.CAFile = caFile
		config.GroupVersion = &version
		config.NegotiatedSerializer = serializer.NewCodecFactory(scheme).WithoutConversion()
		return rest.RESTClientFor(config)
	}
	core, err := clientFor("/api", corev1.SchemeGroupVersion)
	if err != nil {
		return nil, err
	}
	discovery, err := clientFor("/apis", discoveryv1.SchemeGroupVersion)
	if err != nil {
		return nil, err
	}

	return &Client{
		Pods:       watch(core, "pods", &corev1.Pod{}),
		Services:   watch(core, "services", &corev1.Service{}),
		Slices:     watch(discovery, "endpointslices", &discoveryv1.EndpointSlice{}),
		Claims:     watch(core, "persistentvolumeclaims", &corev1.PersistentVolumeClaim{}),
		Volumes:    watch(core, "persistentvolumes", &corev1.PersistentVolume{}),
		Secrets:    watch(core, "secrets", &corev1.Secret{}),
		ConfigMaps: watch(core, "configmaps", &corev1.ConfigMap{}),
		core:       core,
	}, nil
}

// Path returns the URL path of a namespaced object of the core API group. With an empty name, it
// returns the path of the collection.
func Path(namespace, resource, name string) string {
	return "/api/v1/namespaces/" + namespace + "/" + resource + "/" + name
}

// Create posts object to path, and returns the response's body.
func (c *Client) Create(path string, object any) ([]byte, error) {
	return send(c.core.Post().SetHeader("Content-Type", "application/json"), path, object)
}

// Patch applies a strategic merge patch to the object at path.
func (c *Client) Patch(path string, patch any) error {
	_, err := send(c.core.Patch(types.StrategicMergePatchType), path, patch)
	return err
}

// Delete deletes the object at path without a grace period, provided that it has the given UID.
func (c *Client) Delete(path string, uid types.UID) error {
	options := metav1.DeleteOptions{GracePeriodSeconds: new(int64(0)), Preconditions: &metav1.Preconditions{UID: &uid}}
	_, err := send(c.core.Delete().SetHeader("Content-Type", "application/json"), path, options)
	return err
}

func send(request *rest.Request, path string, object any) ([]byte, error) {
	body, err := json.Marshal(object)
	if err != nil {
		return nil, err
	}

	result := request.AbsPath(path).Body(body).Do(context.Background())
	if err := result.Error(); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return result.Raw()
}

// Cache holds all objects of one resource. Callers must not modify them.
type Cache[T runtime.Object] struct {
	informer cache.SharedInformer
}

func watch[T runtime.Object](client *rest.RESTClient, resource string, example T) *Cache[T] {
	source := cache.NewListWatchFromClient(client, resource, metav1.NamespaceAll, fields.Everything())
	informer := cache.NewSharedInformer(source, example, 0)
	go informer.RunWithContext(context.Background())
	return &Cache[T]{informer}
}

// List returns all objects, in no particular order.
func (c *Cache[T]) List() []T {
	var objects []T
	for _, object := range c.informer.GetStore().List() {
		objects = append(objects, object.(T))
	}
	return objects
}

// Get returns a namespaced object, and reports whether it exists.
func (c *Cache[T]) Get(namespace, name string) (T, bool) {
	// An informer's store never returns an error.
	found, _, _ := c.informer.GetStore().GetByKey(namespace + "/" + name)
	object, ok := found.(T)
	return object, ok
}

// Informer returns the cache's informer, for Reconcile.
func (c *Cache[T]) Informer() cache.SharedInformer {
	return c.informer
}

// Reconcile calls sync in a new goroutine whenever an object of one of the informers changes. Like
// a Kubernetes controller, it logs an error from sync and calls sync again a second later.
func Reconcile(name string, sync func() error, informers ...cache.SharedInformer) error {
	changed := make(chan struct{}, 1)
	notify := func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}

	for _, informer := range informers {
		_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(any) { notify() },
			UpdateFunc: func(any, any) { notify() },
			DeleteFunc: func(any) { notify() },
		})
		if err != nil {
			return fmt.Errorf("starting the %s: %w", name, err)
		}
	}

	go func() {
		for range changed {
			if err := sync(); err != nil {
				log.Printf("%s: %v", name, err)
				time.AfterFunc(time.Second, notify)
			}
		}
	}()
	return nil
}
