package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// PutObject uploads an object in one request, so that a failure leaves no parts behind. With
// ReadRange, ListPrefix, Remove and String, it implements objstore.Store.
func (b *Bucket) PutObject(ctx context.Context, name string, data []byte) error {
	_, err := b.s3Client.Client.PutObject(ctx, b.bucketName, b.keyPrefix+name, bytes.NewReader(data), int64(len(data)),
		b.uploadOptions(int64(len(data))))
	return b.wrapErrorWithAdvice(err)
}

// ReadRange returns exactly length bytes of an object, from the given offset. The error matches
// [fs.ErrNotExist] only if the object does not exist, and [io.EOF] only if it is too short.
func (b *Bucket) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	var options minio.GetObjectOptions
	if err := options.SetRange(offset, offset+length-1); err != nil {
		return nil, err
	}

	body, info, header, err := b.s3Client.GetObject(ctx, b.bucketName, b.keyPrefix+name, options)
	if err != nil {
		return nil, b.rangeError(err)
	}

	var data []byte
	switch contentRange := header.Get("Content-Range"); {
	case contentRange == "" && offset > 0, contentRange != "" &&
		!strings.HasPrefix(contentRange, fmt.Sprintf("bytes %d-", offset)):
		err = fmt.Errorf("the object store at %s does not support range requests", b.endpoint)
	case info.Size >= 0 && info.Size < length:
		err = io.EOF
	default:
		data = make([]byte, length)
		if _, err = io.ReadFull(body, data); err != nil {
			err = fmt.Errorf("the download from %s was interrupted: %v", b.endpoint, err)
		}
	}
	return data, errors.Join(err, body.Close())
}

// rangeError lets only a response say that an object is missing or short, because a connection that
// closes early yields io.EOF too. minio-go reports any 404 response without an S3 error as NoSuchKey.
func (b *Bucket) rangeError(err error) error {
	switch response := minio.ToErrorResponse(err); {
	case response.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return io.EOF
	case response.Code == minio.NoSuchKey:
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return errors.New(b.wrapErrorWithAdvice(err).Error())
}

// ListPrefix calls each with the name of every object under a prefix, until each returns an error.
// It holds one page of the listing in memory.
func (b *Bucket) ListPrefix(ctx context.Context, prefix string, each func(name string) error) error {
	options := minio.ListObjectsOptions{Prefix: b.keyPrefix + prefix, Recursive: true}
	for o := range b.s3Client.Client.ListObjectsIter(ctx, b.bucketName, options) {
		if o.Err != nil {
			return b.wrapErrorWithAdvice(o.Err)
		}
		if name, isFile := b.fileNameOf(o.Key); isFile {
			if err := each(name); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// fileNameOf returns false for the directory entries that some object stores include in a listing.
func (b *Bucket) fileNameOf(key string) (name string, isFile bool) {
	name = strings.TrimPrefix(key, b.keyPrefix)
	return name, name != "" && !strings.HasSuffix(name, "/")
}
