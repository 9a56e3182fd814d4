# Sidekiq 6 or 7. Worker: sidekiq --require ./jobs.rb    Producer: ruby jobs.rb
require "openssl"
require "sidekiq"

# A pop that times out loses its job, and a push that times out is sent twice.
options = { url: ENV.fetch("REDIS_URL"), network_timeout: 120 }
options[:ssl_params] = { ca_file: ENV["RINGCASK_TLS_CA"] } if ENV["RINGCASK_TLS_CA"]
Sidekiq.configure_client { |config| config.redis = options }
Sidekiq.configure_server { |config| config.redis = options }

class Greeting
  include Sidekiq::Job

  def perform(name)
    logger.info "Hello, #{name}!"
  end
end

Greeting.perform_async("Sidekiq") unless Sidekiq.server?
