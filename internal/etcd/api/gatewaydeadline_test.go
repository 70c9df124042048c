package api

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/kvd-db/kvd/internal/resource/admission"
	"github.com/kvd-db/kvd/internal/resource/memory"
)

type deadlineRecorder struct {
	http.ResponseWriter
	limited bool
}

func (r *deadlineRecorder) SetWriteDeadline(t time.Time) error {
	r.limited = !t.IsZero()
	return nil
}

func TestGatewayLimitsTheTimeOfShortResponses(t *testing.T) {
	unary := new(admission.Exchange)
	for _, c := range []struct {
		exchange *admission.Exchange
		bytes    int
		want     bool
	}{{unary, memory.LongBodyBytes, true}, {unary, memory.LongBodyBytes + 1, false}, {nil, 1, false}} {
		w := &deadlineRecorder{ResponseWriter: httptest.NewRecorder()}
		call := &gatewayCall{ResponseWriter: w, http: http.NewResponseController(w), exchange: c.exchange}
		if _, _ = call.Write(make([]byte, c.bytes)); w.limited != c.want {
			t.Errorf("%d bytes, unary %t: the deadline is set: %t", c.bytes, c.exchange != nil, w.limited)
		}
	}
}
