# Sidekiq 6 or 7. Worker: sidekiq --require ./jobs.rb    Producer: ruby jobs.rb
require "openssl"
require "sidekiq"

authority = ENV["RINGCASK_TLS_CA"]
login = authority ? { username: ENV.fetch("RINGCASK_USER"), password: ENV.fetch("RINGCASK_PASSWORD") } : {}
sentinels = ENV.fetch("RINGCASK_SERVERS").split(",").map do |server|
  host, port = server.split(":")
  { host: host, port: port.to_i, **login }
end
options = { url: "redis://mymaster", sentinels: sentinels, role: :master, **login }
options.update(ssl: true, ssl_params: { ca_file: authority }) if authority
# A pop that times out loses its job, and a push that times out is sent twice.
options[:network_timeout] = 120
Sidekiq.configure_client { |config| config.redis = options }
Sidekiq.configure_server { |config| config.redis = options }

class Greeting
  include Sidekiq::Job

  def perform(name)
    logger.info "Hello, #{name}!"
  end
end

Greeting.perform_async("Sidekiq") unless Sidekiq.server?
