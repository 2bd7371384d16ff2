package backup

import (
	"cmp"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/client/backup/bucket"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
)

// whereBackupsAre is what commands call their argument.
const whereBackupsAre = "DIR|s3://BUCKET/PATH"

// placeFlags say how to reach an object store. What nobody gives has the names that Amazon's own tools use.
type placeFlags struct{ endpoint, region, credentials string }

func (f *placeFlags) bind(flags *pflag.FlagSet) {
	flags.StringVar(&f.endpoint, "s3-endpoint", "", "`URL` of the object store, such as http://127.0.0.1:8333 (environment AWS_ENDPOINT_URL; default: Amazon S3)")
	flags.StringVar(&f.region, "s3-region", "", "`region` of the bucket (environment AWS_REGION; default us-east-1)")
	flags.StringVar(&f.credentials, "s3-credentials", "", "AWS credentials `file`. By default, mrctl tries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, then the file named in AWS_SHARED_CREDENTIALS_FILE, then ~/.aws/credentials")
}

// open returns the folder, or the part of a bucket, that somebody has typed.
func (f *placeFlags) open(where string) (backup.Place, error) {
	if !bucket.IsURL(where) {
		dir, err := cliutil.Path(where)
		return backup.Folder(dir), cli.Usage(err)
	}
	c := bucket.Config{URL: where,
		Endpoint:        cmp.Or(f.endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")),
		Region:          cmp.Or(f.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		CredentialsFile: cmp.Or(f.credentials, os.Getenv("AWS_SHARED_CREDENTIALS_FILE")), Profile: os.Getenv("AWS_PROFILE")}
	if f.credentials == "" {
		c.AccessKey, c.SecretKey, c.SessionToken = os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), os.Getenv("AWS_SESSION_TOKEN")
	}
	if err := cliutil.Paths(&c.CredentialsFile); err != nil {
		return nil, cli.Usage(err)
	}
	if home, err := os.UserHomeDir(); err == nil && c.CredentialsFile == "" {
		if usual := filepath.Join(home, ".aws", "credentials"); exists(usual) {
			c.CredentialsFile = usual
		}
	}
	b, err := bucket.Open(c)
	return b, cli.Usage(err)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
