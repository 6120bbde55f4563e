package main

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"holdfast/fence"
	"holdfast/gate/door"
	"holdfast/gate/httpgate"
	"holdfast/gate/sqlgate"
)

func routes(gate, arming *sqlgate.Postgres) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+httpgate.ArmPath, func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case cmp.Or(query.Get("lock"), gate.Lock()) != gate.Lock():
			http.Error(w, "no gate for this lock", http.StatusNotFound)
		case query.Get("wait") == "0": // this is how --arm http= recognizes a gate
			http.Error(w, "wait must be above 0", http.StatusBadRequest)
		default:
			withToken(w, r, arming, arming.Arm)
		}
	})
	mux.HandleFunc("POST /invoices/{id}/reminders", func(w http.ResponseWriter, r *http.Request) {
		id, err := strconv.ParseInt(r.PathValue("id"), 10, 32)
		if err != nil {
			http.NotFound(w, r)
			return
		}
		withToken(w, r, gate, func(ctx context.Context, token fence.Token) error {
			// Do also refuses the token of another lock.
			return gate.Do(ctx, token, nil, func(ctx context.Context, tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, `UPDATE invoice SET reminders = reminders + 1 WHERE id = $1`, id)
				return err
			})
		})
	})
	return mux
}

// withToken calls do with the request's token, and responds with the outcome.
func withToken(w http.ResponseWriter, r *http.Request, gate *sqlgate.Postgres, do func(context.Context, fence.Token) error) {
	values := r.Header.Values(httpgate.Header)
	text := strings.Join(values, ", ") // several tokens are malformed
	token, err := fence.ParseToken(text)
	if err == nil {
		err = do(r.Context(), token)
	}
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	answer := door.Answer{Kind: string(fence.KindOf(err)), Detail: err.Error(), Gate: gate.Name(), Lock: gate.Lock(), Offered: text}
	if stale, ok := errors.AsType[*fence.StaleError](err); ok {
		answer.Seen = stale.Seen.String()
	}
	switch {
	case len(values) == 0:
		answer.Kind = "missing"
	case errors.Is(err, sqlgate.ErrOutcomeUnknown) && r.URL.Path != httpgate.ArmPath:
		answer.Kind = "unanswered"
	case errors.Is(err, fence.ErrUndrained):
		answer.Kind, answer.By = "undrained", "an older transaction"
	case !errors.Is(err, fence.ErrRefused) && !errors.Is(err, fence.ErrMalformed):
		log.Print(err)
		status := failureStatus(err)
		http.Error(w, http.StatusText(status), status)
		return
	}
	statuses := map[string]int{"missing": 428, "malformed": 400, "stale": 409, "undrained": 503, "unanswered": 504}
	w.Header().Set(httpgate.RefusedHeader, answer.Kind)
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(cmp.Or(statuses[answer.Kind], http.StatusForbidden))
	_ = json.NewEncoder(w).Encode(answer)
}

// failureStatus returns 503 only for an error that may pass, because clients retry that status.
func failureStatus(err error) int {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return http.StatusServiceUnavailable // the database has not answered
	}
	switch class := answer.Code[:2]; {
	case class == "22", class == "23": // invalid data, or a violated constraint
		return http.StatusUnprocessableEntity
	case class == "08", class == "40", class == "53", class == "55", class == "57", answer.Code == "25006": // an outage, a conflict or a standby
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
