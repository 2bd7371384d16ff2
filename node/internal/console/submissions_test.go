package console

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/multiraftd/multiraftd/node/internal/registryapi"
)

// The second click of a double click cancels the first request while its action runs.
func TestSubmissionSurvivesDoubleClick(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &Console{ctx: t.Context()}
		release, calls := make(chan struct{}), 0
		handler := c.submissionHandler(formAction{
			show: func(http.ResponseWriter, *http.Request, *visitor) (*pageToRender, error) {
				return &pageToRender{}, nil
			},
			execute: func(_ *http.Request, v *visitor) (string, error) {
				calls++
				<-release
				return "/next?done=1", v.ctx.Err()
			},
		})

		var requests sync.WaitGroup
		submit := func(ctx context.Context) *httptest.ResponseRecorder {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/append", nil)
			r.PostForm = map[string][]string{formIDField: {"a"}}
			requests.Go(func() {
				if _, err := handler(w, r, &visitor{ctx: ctx}); err != nil {
					t.Errorf("submission failed: %v", err)
				}
			})
			synctest.Wait()
			return w
		}

		first, cancel := context.WithCancel(t.Context())
		submit(first)
		cancel()
		second := submit(t.Context())
		close(release)
		requests.Wait()

		if got := second.Header().Get("Location"); calls != 1 || got != "/next?done=1&repeated=1" {
			t.Errorf("two submissions = %d executions and the result %q, want 1 and the first result", calls, got)
		}
	})
}

func TestSubmissionLogRemembersOutcomes(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		err   error
		calls int
	}{{nil, 1}, {errors.New("unknown outcome"), 1}, {usageError("refused"), 2}} {
		var log submissionLog
		calls := 0
		for range 2 {
			_, _, err := log.executeOnce(t.Context(), submissionID{}, "ada", func() (string, error) {
				calls++
				return "/", tc.err
			})
			if (err == nil) != (tc.err == nil) {
				t.Errorf("executeOnce() = %v, want %v", err, tc.err)
			}
		}

		if calls != tc.calls {
			t.Errorf("executions of an action that returns %v = %d, want %d", tc.err, calls, tc.calls)
		}
	}
}

func TestSubmissionLogSeparatesUsers(t *testing.T) {
	t.Parallel()
	var log submissionLog
	execute := func() (string, error) { return "/secret", nil }
	if _, _, err := log.executeOnce(t.Context(), submissionID{}, "ada", execute); err != nil {
		t.Fatal(err)
	}

	if got, _, err := log.executeOnce(t.Context(), submissionID{}, "bob", execute); got != "" || err == nil {
		t.Errorf("the same form of another user = %q, %v, want an error", got, err)
	}
	if got := log.loginURLAfter(t.Context(), submissionID{}); got != "" {
		t.Errorf("the same form without a login = %q, want no result", got)
	}
}

func TestSubmissionLogIsBounded(t *testing.T) {
	t.Parallel()
	var log submissionLog
	for i := range 100 {
		_, _, err := log.executeOnce(t.Context(), submissionID{byte(i)}, "ada", func() (string, error) {
			return strings.Repeat("x", submissionBytesMax/10), nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	if len(log.byID) != 9 || log.byID[submissionID{99}] == nil {
		t.Errorf("the log holds %d results of a tenth of its limit, want the newest 9", len(log.byID))
	}
}

func TestEveryActionHasPermission(t *testing.T) {
	t.Parallel()
	c := &Console{cfg: Config{Schemas: &registryapi.Service{}}}
	for pattern := range c.formActions() { // order does not matter
		if _, ok := actionPermissions[strings.TrimPrefix(pattern, "POST ")]; !ok {
			t.Errorf("%s has no entry in actionPermissions", pattern)
		}
	}
}

// Logging in and signing out can be repeated, so their forms need no ID.
func TestEveryPostedFormHasID(t *testing.T) {
	t.Parallel()
	names, err := fs.Glob(pageFiles, "pages/*.html")
	if err != nil {
		t.Fatal(err)
	}

	posted := regexp.MustCompile(`<form [^>]*method="[^"]*post[^>]*>.*`)
	for _, name := range names {
		source, err := pageFiles.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}

		for _, form := range posted.FindAllString(string(source), -1) {
			isLogin := name == "pages/login.html" || strings.Contains(form, "/sign-out")
			if !isLogin && !(strings.Contains(form, `"form-id"`) && strings.Contains(form, `autocomplete="off">`)) {
				t.Errorf(`%s has a form without the template form-id or autocomplete="off": %s`, name, form)
			}
		}
	}
}
