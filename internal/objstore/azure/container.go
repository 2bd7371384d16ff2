package azure

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

const (
	// blockBytes is the part of a large file that Put holds in memory. A blob has up to 50,000 blocks.
	blockBytes = 8 << 20
	// accessTierBytesMin keeps short-lived control objects out of the tiers that bill a minimum duration.
	accessTierBytesMin = 128 << 10

	dialTimeout     = 10 * time.Second
	responseTimeout = time.Minute
)

// Container stores files as block blobs. It implements backup.Place, backup.Swapper and
// objstore.Store, and is safe for concurrent use.
type Container struct {
	location   location
	endpoint   string
	accessTier *blob.AccessTier
	clients    *clientSource
	retrier    objstore.Retrier
}

var _ objstore.Store = (*Container)(nil)

// Open validates c, loads the credentials and returns a Container. It sends no request.
func Open(c Config) (*Container, error) {
	return open(c, &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSHandshakeTimeout:   dialTimeout,
		ResponseHeaderTimeout: responseTimeout,
		IdleConnTimeout:       responseTimeout,
		MaxIdleConnsPerHost:   64,
		DisableCompression:    true,
	})
}

// open is like Open, but lets tests replace the network.
func open(c Config, transport http.RoundTripper) (*Container, error) {
	l, err := parseURL(c.URL)
	if err != nil {
		return nil, err
	}

	endpoint, err := c.serviceURL(l.account)
	if err != nil {
		return nil, err
	}

	tier, err := parseAccessTier(c.AccessTier)
	if err != nil {
		return nil, err
	}

	clients, err := newClientSource(&c, l.account, endpoint+"/"+l.container, transport)
	if err != nil {
		return nil, err
	}

	retrier := objstore.Retrier{Timeout: c.RetryTimeout, StatusOf: statusOf}
	return &Container{location: l, endpoint: endpoint, accessTier: tier, clients: clients, retrier: retrier}, nil
}

// String returns the location as azure://ACCOUNT/CONTAINER/PATH.
func (c *Container) String() string {
	return strings.TrimSuffix(scheme+c.location.account+"/"+c.location.container+"/"+c.location.prefix, "/")
}

func (c *Container) blob(name string) *blockblob.Client {
	return c.clients.current().NewBlockBlobClient(c.location.prefix + name)
}

func checksumOf(data []byte) blob.TransferValidationType {
	sum := md5.Sum(data)
	return blob.TransferValidationTypeMD5(sum[:])
}

// PutObject uploads a blob in one request.
func (c *Container) PutObject(ctx context.Context, name string, data []byte) error {
	options := &blockblob.UploadOptions{TransactionalValidation: checksumOf(data)}
	if len(data) >= accessTierBytesMin {
		options.Tier = c.accessTier
	}

	return c.explain(c.retrier.Do(ctx, func() error {
		_, err := c.blob(name).Upload(ctx, uploadBody(ctx, data), options)
		return err
	}))
}

// Put uploads a file, which becomes visible only when it is complete. It implements backup.Place.
func (c *Container) Put(ctx context.Context, name string, content io.Reader) error {
	var block bytes.Buffer
	var blockIDs []string
	for isLast := false; !isLast; block.Reset() {
		n, err := block.ReadFrom(io.LimitReader(content, blockBytes))
		if err != nil {
			return err
		}

		isLast = n < blockBytes
		if isLast && len(blockIDs) == 0 {
			return c.PutObject(ctx, name, block.Bytes())
		}
		if n == 0 {
			break
		}

		// A random ID keeps concurrent uploads from mixing their blocks.
		id := base64.StdEncoding.EncodeToString([]byte(rand.Text()))
		err = c.retrier.Do(ctx, func() error {
			_, err := c.blob(name).StageBlock(ctx, id, uploadBody(ctx, block.Bytes()),
				&blockblob.StageBlockOptions{TransactionalValidation: checksumOf(block.Bytes())})
			return err
		})
		if err != nil {
			return c.explain(err)
		}
		blockIDs = append(blockIDs, id)
	}

	return c.explain(c.retrier.Do(ctx, func() error {
		_, err := c.blob(name).CommitBlockList(ctx, blockIDs, &blockblob.CommitBlockListOptions{Tier: c.accessTier})
		return err
	}))
}

// Swap replaces a file only if its content equals old. It implements backup.Swapper.
//
// If the response to a write is lost, the repeated write fails its condition. The content may
// therefore have been stored even if the error is objstore.ErrChanged.
func (c *Container) Swap(ctx context.Context, name string, old, content []byte) error {
	err := c.retrier.Do(ctx, func() error { return c.swapOnce(ctx, name, old, content) })
	if errors.Is(err, objstore.ErrChanged) ||
		bloberror.HasCode(err, bloberror.ConditionNotMet, bloberror.BlobAlreadyExists, bloberror.BlobNotFound) {
		return objstore.ErrChanged
	}
	return c.explain(err)
}

func (c *Container) swapOnce(ctx context.Context, name string, old, content []byte) error {
	condition := &blob.ModifiedAccessConditions{IfNoneMatch: new(azcore.ETagAny)}
	if old != nil {
		etag, err := c.etagIfContentMatches(ctx, name, old)
		if err != nil {
			return err
		}
		condition = &blob.ModifiedAccessConditions{IfMatch: etag}
	}

	_, err := c.blob(name).Upload(ctx, uploadBody(ctx, content), &blockblob.UploadOptions{
		TransactionalValidation: checksumOf(content),
		AccessConditions:        &blob.AccessConditions{ModifiedAccessConditions: condition},
	})
	return err
}

func (c *Container) etagIfContentMatches(ctx context.Context, name string, want []byte) (*azcore.ETag, error) {
	resp, err := c.blob(name).DownloadStream(ctx, nil)
	if err != nil {
		return nil, err
	}

	got, err := io.ReadAll(io.LimitReader(resp.Body, int64(len(want))+1))
	if err = errors.Join(err, resp.Body.Close()); err == nil && !bytes.Equal(got, want) {
		return nil, objstore.ErrChanged
	}
	return resp.ETag, err
}

func (c *Container) startDownload(
	ctx context.Context, name string, options *blob.DownloadStreamOptions,
) (resp blob.DownloadStreamResponse, err error) {
	err = c.retrier.Do(ctx, func() (err error) {
		resp, err = c.blob(name).DownloadStream(ctx, options)
		return err
	})
	return resp, err
}

// Get opens a file and returns its size. An interrupted download resumes. It implements backup.Place.
func (c *Container) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	resp, err := c.startDownload(ctx, name, nil)
	if err != nil {
		return nil, 0, c.explain(err)
	}
	if resp.ContentLength == nil {
		return nil, 0, c.explain(errors.Join(errors.New("the response has no Content-Length"), resp.Body.Close()))
	}

	body := resp.NewRetryReader(ctx, &blob.RetryReaderOptions{MaxRetries: requestRetriesMax})
	return download{body, c, ctx}, *resp.ContentLength, nil
}

// download repeats the requests that resume it, and explains their errors.
type download struct {
	io.ReadCloser
	container *Container
	ctx       context.Context
}

func (d download) Read(p []byte) (n int, err error) {
	err = d.container.retrier.Do(d.ctx, func() (err error) {
		// After an error, the SDK resumes at the position before the failed read.
		n, err = d.ReadCloser.Read(p)
		if err != nil && err != io.EOF {
			n = 0
		}
		return err
	})
	if err == io.EOF { // a wrapped io.EOF is a broken connection
		return n, err
	}
	return n, d.container.explain(err)
}

// ReadRange returns exactly length bytes of a blob, from the given offset. The error matches
// [fs.ErrNotExist] only if the blob does not exist, and [io.EOF] only if it is too short.
func (c *Container) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if offset < 0 || length <= 0 {
		return nil, fmt.Errorf("read %s: invalid range of %d bytes at offset %d", name, length, offset)
	}

	resp, err := c.startDownload(ctx, name,
		&blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: offset, Count: length}})
	if r, ok := errors.AsType[*azcore.ResponseError](err); ok &&
		r.StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return nil, io.EOF
	}
	if err != nil {
		return nil, c.explain(err)
	}

	var data []byte
	switch {
	case resp.ContentRange == nil && offset > 0,
		resp.ContentRange != nil && !strings.HasPrefix(*resp.ContentRange, fmt.Sprintf("bytes %d-", offset)):
		err = fmt.Errorf("the object store at %s does not support range requests", c.endpoint)
	case resp.ContentLength != nil && *resp.ContentLength < length:
		err = io.EOF
	default:
		data = make([]byte, length)
		if _, err = io.ReadFull(resp.Body, data); err != nil {
			err = fmt.Errorf("the download from %s was interrupted: %v", c.endpoint, err)
		}
	}
	return data, errors.Join(err, resp.Body.Close())
}

// Remove deletes a blob, and succeeds if there is none.
func (c *Container) Remove(ctx context.Context, name string) error {
	err := c.retrier.Do(ctx, func() error {
		_, err := c.blob(name).Delete(ctx, nil)
		return err
	})
	if err = c.explain(err); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// List lists all files. It implements backup.Place.
func (c *Container) List(ctx context.Context) (all []objstore.File, err error) {
	if err := c.listFiles(ctx, "", func(f objstore.File) error {
		objstore.ReportProgress(ctx)
		all = append(all, f)
		return nil
	}); err != nil {
		return nil, err
	}
	return all, nil
}

// ListPrefix calls each with the name of every blob under a prefix, until each returns an error. It
// holds one page of the listing in memory.
func (c *Container) ListPrefix(ctx context.Context, prefix string, each func(name string) error) error {
	return c.listFiles(ctx, prefix, func(f objstore.File) error { return each(f.Name) })
}

func (c *Container) listFiles(ctx context.Context, prefix string, each func(objstore.File) error) error {
	options := &container.ListBlobsFlatOptions{
		Prefix: new(c.location.prefix + prefix), Include: container.ListBlobsInclude{Metadata: true},
	}

	for hasMore := true; hasMore; hasMore = options.Marker != nil && *options.Marker != "" {
		var page container.ListBlobsFlatResponse
		err := c.retrier.Do(ctx, func() (err error) {
			page, err = c.clients.current().NewListBlobsFlatPager(options).NextPage(ctx)
			return err
		})
		if err != nil {
			return c.explain(err)
		}
		if page.Segment == nil {
			return fmt.Errorf("the response from %s is not a listing of blobs; check --azure-endpoint", c.endpoint)
		}

		for _, item := range page.Segment.BlobItems {
			if !isFile(item) {
				continue
			}

			file := objstore.File{Name: strings.TrimPrefix(*item.Name, c.location.prefix)}
			if item.Properties != nil && item.Properties.LastModified != nil {
				file.Modified = *item.Properties.LastModified
			}
			if item.Properties != nil && item.Properties.ContentLength != nil {
				file.Bytes = *item.Properties.ContentLength
			}
			if err := each(file); err != nil {
				return err
			}
		}
		options.Marker = page.NextMarker
	}
	return nil
}

// isFile returns false for the directories that an account with a hierarchical namespace lists.
func isFile(item *container.BlobItem) bool {
	for key, value := range item.Metadata {
		if strings.EqualFold(key, "hdi_isfolder") && value != nil && *value == "true" {
			return false
		}
	}
	return item.Name != nil && !strings.HasSuffix(*item.Name, "/")
}
