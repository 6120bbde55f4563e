package pgrelay

import (
	"errors"
	"io"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// greeting repeats what the database sent after the relay's login. The process ID is the real
// one, because programs compare it with pg_backend_pid() and with the senders of notifications.
func greeting(session *pgconn.HijackedConn, notices []*pgconn.Notice) []pgproto3.BackendMessage {
	messages := []pgproto3.BackendMessage{&pgproto3.AuthenticationOk{}}
	for _, n := range notices {
		messages = append(messages, &pgproto3.NoticeResponse{
			Severity: n.Severity, SeverityUnlocalized: n.SeverityUnlocalized, Code: n.Code, Message: n.Message, Detail: n.Detail, Hint: n.Hint,
		})
	}
	for name, value := range session.ParameterStatuses {
		messages = append(messages, &pgproto3.ParameterStatus{Name: name, Value: value})
	}
	if len(session.SecretKey) > 0 { // RDS Proxy sends none
		messages = append(messages, &pgproto3.BackendKeyData{ProcessID: session.PID, SecretKey: session.SecretKey})
	}
	return append(messages, &pgproto3.ReadyForQuery{TxStatus: session.TxStatus})
}

// errorResponse keeps the database's SQLSTATE, by which programs decide whether to try again.
func errorResponse(err error) *pgproto3.ErrorResponse {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		e = &pgconn.PgError{Code: stateConnectionFailure, Message: "holdfast: " + err.Error()}
	}
	return &pgproto3.ErrorResponse{Severity: "FATAL", SeverityUnlocalized: "FATAL", Code: e.Code, Message: e.Message, Detail: e.Detail, Hint: e.Hint}
}

func send[M pgproto3.Message](w io.Writer, messages ...M) (err error) {
	var data []byte
	for _, m := range messages {
		if data, err = m.Encode(data); err != nil {
			return err
		}
	}
	_, err = w.Write(data)
	return err
}
