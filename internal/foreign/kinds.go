package foreign

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"holdfast"
	"holdfast/engine/etcdlock"
	"holdfast/engine/redislock"
	"holdfast/engine/redlock"
	"holdfast/engine/zklock"
	"holdfast/internal/endpoint"
)

// init silences the Redis client's own log, which is one for the process and would
// go to standard error: its errors say the same.
func init() { redis.SetLogger(&logging.VoidLogger{}) }

// etcd is an etcd cluster.
type etcd struct {
	address
	dial *dialler
}

func parseEtcd(text string, secure func() *tls.Config) (*System, error) {
	a, err := split(text, "2379")
	if err != nil {
		return nil, err
	}
	if (a.user == "") != (a.password == "") {
		return nil, errors.New("of user and password only one is given: give both, or neither")
	}
	d := &dialler{hosts: a.hosts, secure: secure, protocols: []string{"h2"}}
	return &System{Name: "etcd", Fenced: true, shown: a.shown(), kind: &etcd{a, d}, dial: d}, nil
}

// dialOptions make gRPC redial a member soon after it returns.
func (e *etcd) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return e.dial.open(ctx, "tcp", address) }),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}, MinConnectTimeout: holdfast.DefaultOpenTimeout,
		}),
	}
}

// loginDelay is how long one member may take to check a password before the next is asked too.
const loginDelay = 300 * time.Millisecond

// raceLogins returns an interceptor that repeats a slow or failed login on the other
// members. etcd's client logs in by itself, on whichever member is next.
func (e *etcd) raceLogins() grpc.UnaryClientInterceptor {
	type response = etcdserverpb.AuthenticateResponse
	var last atomic.Pointer[endpoint.Address] // the member that answered last
	last.Store(&endpoint.Address{Endpoint: e.hosts[0], Addr: e.hosts[0]})
	return func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		out, isLogin := reply.(*response)
		if !isLogin {
			return invoke(ctx, method, req, reply, cc, opts...)
		}
		login := func(ctx context.Context, a endpoint.Address) (*response, error) {
			// The dialer speaks TLS, if any.
			conn, err := grpc.NewClient("passthrough:///"+a.Addr, append(e.dialOptions(), grpc.WithAuthority(a.Endpoint), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
			if err != nil {
				return nil, err
			}
			defer conn.Close()
			r := new(response)
			err = conn.Invoke(clientv3.WithRequireLeader(ctx), method, req, r)
			switch rpctypes.Error(err) {
			case nil:
				last.Store(&a)
			case rpctypes.ErrAuthFailed, rpctypes.ErrAuthNotEnabled:
				err = endpoint.Final(err)
			}
			return r, err
		}
		previous := last.Load()
		r, err := endpoint.Race(ctx, 2, loginDelay, func(ctx context.Context, i int) (*response, error) {
			if i == 0 {
				return login(ctx, *previous)
			}
			return endpoint.Find(ctx, e.hosts, loginDelay, func(ctx context.Context, a endpoint.Address) (*response, error) {
				if a == *previous {
					return nil, endpoint.ErrNoAlternative
				}
				return login(ctx, a)
			}, nil)
		}, nil)
		switch code := status.Code(err); {
		case err == nil:
			out.Header, out.Token = r.Header, r.Token
			return nil
		case code == codes.InvalidArgument, code == codes.FailedPrecondition:
			return cmp.Or(errors.Unwrap(err), err) // etcd's client compares the bare status
		}
		// No member answers: wait for one on the client's connection.
		return invoke(ctx, method, req, reply, cc, opts...)
	}
}

// connect makes a client, and logs in within timeout if there is a user.
func (e *etcd) connect(ctx context.Context, timeout time.Duration) (*clientv3.Client, func() error, error) {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, end)
	client, err := clientv3.New(clientv3.Config{
		Endpoints: e.hosts, Username: e.user, Password: e.password, Context: life, Logger: zap.NewNop(), DialTimeout: timeout,
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 5 * time.Second, // gRPC pings no more often
		DialOptions: append(e.dialOptions(), grpc.WithChainUnaryInterceptor(e.raceLogins())),
	})
	if err != nil {
		end()
		var said rpctypes.EtcdError
		if errors.As(rpctypes.Error(err), &said) && said.Code() != codes.Unavailable {
			return nil, nil, denied(err)
		}
		return nil, nil, away(err)
	}
	stop()
	return client, func() error {
		defer end()
		return client.Close()
	}, nil
}

// prefix is where the keys of a place begin.
func (e *etcd) prefix(place string) string { return cmp.Or(place, e.path, "holdfast") + "/" }

func (e *etcd) open(ctx context.Context, place string, o *holdfast.Options) (*Line, error) {
	client, free, err := e.connect(ctx, cmp.Or(o.OpenTimeout, holdfast.DefaultOpenTimeout))
	if err != nil {
		return nil, err
	}
	l, err := etcdlock.New(client, e.prefix(place), o)
	return fenced(l, err, free)
}

func (e *etcd) clear(ctx context.Context, place string) error {
	client, free, err := e.connect(ctx, holdfast.DefaultOpenTimeout)
	if err != nil {
		return err
	}
	_, err = client.Delete(ctx, e.prefix(place), clientv3.WithPrefix())
	return errors.Join(err, free())
}

// zookeeper is a ZooKeeper ensemble.
type zookeeper zklock.Ensemble

func parseZooKeeper(text string, secure func() *tls.Config) (*System, error) {
	a, err := split(text, "2181")
	if err != nil {
		return nil, err
	}
	d := &dialler{hosts: a.hosts, secure: secure}
	z := zklock.Ensemble{Servers: a.hosts, Dial: d.open}
	if a.path != "" {
		z.Root = "/" + a.path
	}
	if a.user != "" || a.password != "" {
		z.Credentials = []zklock.Credential{{Scheme: "digest", Secret: a.user + ":" + a.password}}
	}
	e, err := zklock.Engine(z) // checks the root, and does not connect yet
	if err != nil {
		return nil, err
	}
	_ = e.Close()
	return &System{Name: "ZooKeeper", Fenced: true, shown: a.shown(), kind: zookeeper(z), dial: d}, nil
}

func (z zookeeper) open(_ context.Context, _ string, o *holdfast.Options) (*Line, error) {
	l, err := zklock.New(zklock.Ensemble(z), o)
	return fenced(l, err, func() error { return nil })
}

func (z zookeeper) clear(context.Context, string) error { return nil }

// redisServers are one Redis, or several that do not know each other.
type redisServers struct {
	servers    []*redis.Options
	noEviction bool // the user states the policy of servers that do not report it
}

func parseRedis(text string, secure func() *tls.Config) (*System, error) {
	text, noEviction := strings.CutSuffix(text, "?maxmemory-policy=noeviction")
	if strings.Contains(text, "?maxmemory") {
		return nil, errors.New("the only option is ?maxmemory-policy=noeviction")
	}
	a, err := split(text, "6379")
	if err != nil {
		return nil, err
	}
	name := "Redis"
	switch n := len(a.hosts); {
	case a.scheme == "redlock":
		if name = "Redlock"; n < 3 || n%2 == 0 {
			return nil, fmt.Errorf("%d servers: want an odd number of independent ones, 3 or more, such as 5; a lock is held by most of them", n)
		}
	case n != 1:
		return nil, fmt.Errorf("%d servers: want one; several that do not know each other are redlock://%s", n, strings.Join(a.hosts, ","))
	}
	if secure == nil && a.scheme == "rediss" {
		secure = func() *tls.Config { return &tls.Config{} }
	}
	db := 0
	if a.path != "" {
		if db, err = strconv.Atoi(a.path); err != nil || db < 0 {
			return nil, fmt.Errorf("database %q: want its number, such as 0", a.path)
		}
	}
	d := &dialler{hosts: a.hosts, secure: secure}
	r := redisServers{noEviction: noEviction}
	for _, host := range a.hosts {
		r.servers = append(r.servers, &redis.Options{Addr: host, Username: a.user, Password: a.password, DB: db, Dialer: d.open})
	}
	return &System{Name: name, shown: a.shown(), kind: r, dial: d}, nil
}

func (r redisServers) open(_ context.Context, _ string, o *holdfast.Options) (*Line, error) {
	var clients []*redis.Client
	for _, server := range r.servers {
		clients = append(clients, redis.NewClient(server))
	}
	free := func() (err error) {
		for _, c := range clients {
			err = errors.Join(err, c.Close())
		}
		return err
	}
	var l *holdfast.EfficiencyLocker
	var err error
	switch {
	case len(clients) == 1 && r.noEviction:
		l, err = redislock.New(clients[0], o, redislock.AssumeNoEviction())
	case len(clients) == 1:
		l, err = redislock.New(clients[0], o)
	case r.noEviction:
		l, err = redlock.NewAssumingNoEviction(clients, o)
	default:
		l, err = redlock.New(clients, o)
	}
	if err != nil {
		return nil, errors.Join(err, free())
	}
	return &Line{Efficiency: l, free: free}, nil
}

func (r redisServers) clear(context.Context, string) error { return nil }
