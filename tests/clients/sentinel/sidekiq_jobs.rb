# Sidekiq, which finds its server by Sentinel. run.sh describes the settings.
require "openssl"
require "sidekiq"

Sidekiq.logger.level = Logger::WARN
Redis.silence_deprecations = true

login = ENV["TLS_CA"] ? { username: ENV.fetch("REDIS_USER"), password: ENV.fetch("REDIS_PASSWORD") } : {}
sentinels = ENV.fetch("SENTINELS").split.map do |address|
  host, port = address.split(":")
  { host: host, port: port.to_i, **login }
end
options = { url: "redis://mymaster", sentinels: sentinels, role: :master, **login }
options.update(ssl: true, ssl_params: { ca_file: ENV["TLS_CA"] }) if ENV["TLS_CA"]
# On a busy machine a reply can take over 5 s, and a pop that times out loses its job.
Sidekiq.redis = options.merge(network_timeout: 120)

class LoggedJob
  include Sidekiq::Job

  def perform(name)
    File.write(ENV.fetch("JOB_LOG"), "#{name} #{Time.now.to_f}\n", mode: "a")
  end
end

return if Sidekiq.server?

$stdin.each_line(chomp: true) do |name|
  LoggedJob.perform_async(name)
rescue Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError => error
  warn error.message
  sleep 0.05
  retry
end
