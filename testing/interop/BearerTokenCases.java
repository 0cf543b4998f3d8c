import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.AppConfigurationEntry.LoginModuleControlFlag;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator;
import org.jose4j.json.JsonUtil;
import org.jose4j.jwk.EcJwkGenerator;
import org.jose4j.jwk.JsonWebKey.OutputControlLevel;
import org.jose4j.jwk.OkpJwkGenerator;
import org.jose4j.jwk.PublicJsonWebKey;
import org.jose4j.jwk.RsaJwkGenerator;
import org.jose4j.jws.JsonWebSignature;
import org.jose4j.keys.EllipticCurves;

/**
 * Generates key sets and tokens, and records what Apache Kafka's broker makes of them. Each line
 * has a name, the user or "rejected", the key set and the token, separated by tabs.
 *
 * <pre>
 * java -cp 'KAFKA/libs/*' testing/interop/BearerTokenCases.java \
 *     > foundation/auth/tests/fixtures/kafka-bearer-tokens.tsv
 * </pre>
 */
public final class BearerTokenCases {
    private static final String CLAIMS = "{'iss':'https://id.example','aud':'kafka','sub':'alice',"
        + "'iat':1000,'exp':4102444800}";
    private static Path file;

    private BearerTokenCases() { }

    public static void main(String[] args) throws Exception {
        file = Files.createTempFile("keys", ".json");
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", url());
        PublicJsonWebKey key = EcJwkGenerator.generateJwk(EllipticCurves.P256);
        PublicJsonWebKey rsa = RsaJwkGenerator.generateJwk(2048);
        algorithms(rsa);
        keyMembers(key, rsa);
        keyEncodings(key, rsa);
        tokens(key);
        Files.delete(file);
    }

    private static void algorithms(PublicJsonWebKey rsa) throws Exception {
        PublicJsonWebKey ed25519 = OkpJwkGenerator.generateJwk("Ed25519");
        Map<String, PublicJsonWebKey> keys = new LinkedHashMap<>();
        keys.put("RS256 with 2048 bits", rsa);
        keys.put("PS512 with 2048 bits", rsa);
        keys.put("RS256 with 1024 bits", RsaJwkGenerator.generateJwk(1024));
        keys.put("ES384 with P-384", EcJwkGenerator.generateJwk(EllipticCurves.P384));
        keys.put("ES512 with P-521", EcJwkGenerator.generateJwk(EllipticCurves.P521));
        keys.put("EdDSA with Ed25519", ed25519);
        keys.put("EdDSA with Ed448", OkpJwkGenerator.generateJwk("Ed448"));
        for (Map.Entry<String, PublicJsonWebKey> entry : keys.entrySet()) {
            String algorithm = entry.getKey().split(" ")[0];
            String token = sign(entry.getValue(), algorithm, CLAIMS, "kid", "1");
            print(entry.getKey(), token, jwk(entry.getValue()));
        }
        String token = sign(ed25519, "EdDSA", CLAIMS, "kid", "1");
        print("EdDSA token for an RSA key", token, jwk(rsa));
    }

    private static void keyMembers(PublicJsonWebKey key, PublicJsonWebKey rsa) throws Exception {
        String token = sign(key, "ES256", CLAIMS, "kid", "1");
        String other = jwk(EcJwkGenerator.generateJwk(EllipticCurves.P256));
        print("empty set", token);
        print("another key", token, other);
        print("use sig", token, jwk(key, "use", "sig"));
        print("use enc", token, jwk(key, "use", "enc"));
        print("key_ops verify", token, jwk(key, "key_ops", List.of("verify")));
        print("key_ops encrypt", token, jwk(key, "key_ops", List.of("encrypt")));
        print("alg matches", token, jwk(key, "alg", "ES256"));
        print("alg differs", token, jwk(key, "alg", "ES384"));
        print("alg for encryption", token, jwk(key, "alg", "ECDH-ES"));
        print("unknown member", token, jwk(key, "issuer", "https://id.example"));
        print("kid differs", token, jwk(key, "kid", "2"));
        print("key without kid", token, jwk(key, "kid", null));
        print("kid shared with another type", token, jwk(rsa), jwk(key));
        print("kid shared with the same type", token, other, jwk(key));
        print("beside an unknown type", token, "{\"kty\":\"AKP\",\"kid\":\"1\"}", jwk(key));
        print("beside a key without type", token, "{\"kid\":\"2\"}", jwk(key));
        print("beside a malformed key", token, "{\"kty\":\"RSA\",\"n\":5}", jwk(key));
        print("beside a secret key", token, "{\"kty\":\"oct\",\"k\":\"AAAA\"}", jwk(key));
        String anonymous = sign(key, "ES256", CLAIMS);
        print("token without kid, one key", anonymous, jwk(key));
        print("token without kid, two keys", anonymous, other, jwk(key, "kid", "2"));
    }

    private static void keyEncodings(PublicJsonWebKey key, PublicJsonWebKey rsa) throws Exception {
        Base64.Encoder url = Base64.getUrlEncoder().withoutPadding();
        String token = sign(rsa, "RS256", CLAIMS, "kid", "1");
        byte[] modulus = member(rsa, "n");
        print("long modulus", token, jwk(rsa, "n", url.encodeToString(pad(modulus))));
        String standard = Base64.getEncoder().encodeToString(modulus);
        print("modulus in standard base64", token, jwk(rsa, "n", standard));
        String longer = url.encodeToString(pad(member(key, "x")));
        print("long coordinate", sign(key, "ES256", CLAIMS, "kid", "1"), jwk(key, "x", longer));
        PublicJsonWebKey small;
        do {
            small = EcJwkGenerator.generateJwk(EllipticCurves.P521);
        } while (member(small, "x")[0] != 0);
        String shorter = url.encodeToString(Arrays.copyOfRange(member(small, "x"), 1, 66));
        token = sign(small, "ES512", CLAIMS, "kid", "1");
        print("short coordinate", token, jwk(small, "x", shorter));
    }

    private static void tokens(PublicJsonWebKey key) throws Exception {
        print("typ at+jwt", sign(key, "ES256", CLAIMS, "kid", "1", "typ", "at+jwt"), jwk(key));
        print("crit", sign(key, "ES256", CLAIMS, "kid", "1", "crit", List.of("x")), jwk(key));
        String[][] changes = {
            {"aud is a list", "'kafka'", "['account','kafka']"},
            {"aud differs", "'kafka'", "'account'"},
            {"no aud", "'aud':'kafka',", ""},
            {"iss differs", "example", "example/"},
            {"no iat", "'iat':1000,", ""},
            {"iat in the future", "1000", "4102444000"},
            {"nbf in the future", "1000", "1000,'nbf':4102444000"},
            {"no exp", ",'exp':4102444800", ""},
            {"exp is a string", "4102444800", "'4102444800'"},
            {"exp has a fraction", "4102444800", "4102444800.5"},
            {"expired", "4102444800", "1200"},
            {"no sub", "'sub':'alice',", ""},
            {"sub is a number", "'alice'", "7"},
            {"sub has spaces", "'alice'", "' alice '"},
            {"scope is empty", "1000", "1000,'scope':''"},
            {"scope is a list", "1000", "1000,'scope':['a','b']"},
        };
        for (String[] change : changes) {
            String claims = CLAIMS.replace(change[1], change[2]);
            print(change[0], sign(key, "ES256", claims, "kid", "1"), jwk(key));
        }
    }

    private static byte[] member(PublicJsonWebKey key, String name) {
        Object value = key.toParams(OutputControlLevel.PUBLIC_ONLY).get(name);
        return Base64.getUrlDecoder().decode((String) value);
    }

    private static byte[] pad(byte[] number) {
        byte[] padded = new byte[number.length + 1];
        System.arraycopy(number, 0, padded, 1, number.length);
        return padded;
    }

    /** A public key with the kid "1" and these members; null removes a member. */
    private static String jwk(PublicJsonWebKey key, Object... members) {
        Map<String, Object> params = key.toParams(OutputControlLevel.PUBLIC_ONLY);
        params.put("kid", "1");
        for (int i = 0; i < members.length; i += 2) {
            params.put((String) members[i], members[i + 1]);
        }
        params.values().removeIf(value -> value == null);
        return JsonUtil.toJson(params);
    }

    private static String sign(PublicJsonWebKey key, String algorithm, String claims,
            Object... headers) throws Exception {
        JsonWebSignature signature = new JsonWebSignature();
        signature.setAlgorithmHeaderValue(algorithm);
        for (int i = 0; i < headers.length; i += 2) {
            signature.getHeaders().setObjectHeaderValue((String) headers[i], headers[i + 1]);
        }
        signature.setPayload(claims.replace('\'', '"'));
        signature.setKey(key.getPrivateKey());
        signature.setDoKeyValidation(false);
        return signature.getCompactSerialization();
    }

    private static String url() {
        return "file:" + file;
    }

    private static void print(String name, String token, String... keys) throws Exception {
        String set = Arrays.stream(keys).collect(Collectors.joining(",", "{\"keys\":[", "]}"));
        Files.writeString(file, set, StandardCharsets.UTF_8);
        Map<String, String> settings = new HashMap<>();
        settings.put("sasl.oauthbearer.jwks.endpoint.url", url());
        settings.put("sasl.oauthbearer.expected.issuer", "https://id.example");
        settings.put("sasl.oauthbearer.expected.audience", "kafka");
        AppConfigurationEntry jaas =
            new AppConfigurationEntry("module", LoginModuleControlFlag.REQUIRED, Map.of());
        String verdict;
        try (BrokerJwtValidator validator = new BrokerJwtValidator()) {
            Map<String, Object> config = new ConfigDef().withClientSaslSupport().parse(settings);
            validator.configure(config, "OAUTHBEARER", List.of(jaas));
            verdict = validator.validate(token).principalName();
        } catch (RuntimeException rejection) {
            System.err.println(name + ": " + rejection.getMessage());
            verdict = "rejected";
        }
        System.out.println(String.join("\t", name, verdict, set, token));
    }
}
