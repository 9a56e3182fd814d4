# ping.rb PORT PASSWORD [AUTHORITY]: fails unless `localhost` answers a Redis client. With an authority's certificate it uses TLS.
require "redis"

port, password, authority = ARGV
tls = authority ? { ssl: true, ssl_params: { ca_file: authority } } : {}
abort "no PONG" unless Redis.new(host: "localhost", port: port, password: password, **tls).ping == "PONG"
